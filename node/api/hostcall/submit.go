package hostcall

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"

	"github.com/oklog/ulid/v2"

	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/node/api/submission"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// callOptions returns the options of a call or a message. They are not validated yet.
func (r *request) callOptions() (o wire.CallOptions, err error) {
	o.Group = r.options[frame.OptionGroup]
	o.Priority = r.options[frame.OptionPriority]
	o.OrderKey = r.options[frame.OptionKey]
	o.Dedup = r.options[frame.OptionDedup]
	o.Unique = r.options[frame.OptionUnique]
	o.After = r.options[frame.OptionAfter]
	if o.DelayMS, err = r.number(frame.OptionDelay, 0); err != nil {
		return o, err
	}
	if o.NoGroup, err = submission.Flag(frame.OptionNoGroup, r.options[frame.OptionNoGroup]); err != nil {
		return o, err
	}
	o.Replace, err = submission.Flag(frame.OptionReplace, r.options[frame.OptionReplace])
	return o, err
}

// inheritedGroup returns the group of the running call, unless the request is for another app, where that name means nothing.
func (r *request) inheritedGroup() string {
	if r.on.App != r.caller.App {
		return ""
	}
	return r.Group
}

// submit enqueues an asynchronous invocation.
func (s *Server) submit(ctx context.Context, r *request) (*plugins.HostReply, error) {
	options, err := r.callOptions()
	if err != nil {
		return nil, err
	}
	call := &dispatch.Submission{Call: *requestOf(r)}
	call.Group = r.inheritedGroup()
	if err := submission.One(ctx, s.cfg.Calls, call, options); err != nil {
		return nil, err
	}
	if call.Duplicate {
		return newReply(frame.OptionID, call.RequestID, frame.OptionDuplicate, "true"), nil
	}
	return newReply(frame.OptionID, call.RequestID), nil
}

// submitAll enqueues several invocations of one function.
func (s *Server) submitAll(ctx context.Context, r *request) (*plugins.HostReply, error) {
	bulk := submission.Bulk{Shared: *requestOf(r), NameObjects: refuseObjects}
	var err error
	if r.ContentType == wire.PackedType {
		err = bulk.Unpack(r.Body, r.decodeText)
	} else {
		err = r.decode(&bulk.Submissions)
	}
	if err != nil {
		return nil, err
	}
	bulk.Shared.Qualifier = cmp.Or(r.qualifier, bulk.Qualifier)
	bulk.Key = cmp.Or(bulk.Key, ulid.Make().String())
	bulk.Shared.Group = r.inheritedGroup()
	for i := range bulk.Calls {
		one := &bulk.Calls[i]
		one.ID = cmp.Or(one.ID, ulid.Make().String())
		one.RoutingKey = cmp.Or(one.RoutingKey, one.OrderKey) // as for a single call
	}
	out, calls, err := bulk.Submit(ctx, s.cfg.Calls)
	if err != nil {
		return nil, err
	}
	ids := make([]string, len(calls))
	for i := range calls {
		if calls[i].Refused == nil {
			ids[i] = calls[i].RequestID
		}
	}
	return jsonReply(struct {
		wire.Submitted
		IDs []string `json:"ids"`
	}{out, ids})
}

func refuseObjects(_ *dispatch.Submission, input, output *wire.ObjectRef) error {
	if input != nil || output != nil {
		return problem(frame.ErrorInvalid, "a function cannot name a call's input or output; pass the object's key in the payload")
	}
	return nil
}

// decode parses the request's body. It refuses an unknown field, which could be an option that this node would not honor.
func (r *request) decode(into any) error { return r.decodeText(r.Body, into) }

func (r *request) decodeText(text []byte, into any) error {
	body := json.NewDecoder(bytes.NewReader(text))
	body.DisallowUnknownFields()
	if err := body.Decode(into); err != nil {
		return problem(frame.ErrorInvalid, "read the JSON of %s: %v", r.Op, err)
	}
	return nil
}

func jsonReply(value any) (*plugins.HostReply, error) {
	body, err := json.Marshal(value)
	if err != nil {
		return nil, fmt.Errorf("encode the reply: %w", err)
	}
	reply := &plugins.HostReply{Body: body}
	reply.ContentType = "application/json"
	return reply, nil
}
