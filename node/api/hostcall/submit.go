package hostcall

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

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
	if o.DelayMS, err = r.number(frame.OptionDelay, 0); err != nil {
		return o, err
	}
	o.Replace, err = submission.Flag(frame.OptionReplace, r.options[frame.OptionReplace])
	return o, err
}

// submit enqueues an asynchronous invocation.
func (s *Server) submit(ctx context.Context, r *request) (*plugins.HostReply, error) {
	options, err := r.callOptions()
	if err != nil {
		return nil, err
	}
	call := &dispatch.Submission{Call: *requestOf(r)}
	if err := submission.Apply(call, options); err != nil {
		return nil, err
	}
	id, err := s.cfg.Calls.Accept(ctx, call)
	if err != nil {
		return nil, err
	}
	if call.Duplicate {
		return newReply(frame.OptionID, id, frame.OptionDuplicate, "true"), nil
	}
	return newReply(frame.OptionID, id), nil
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
	ids := make([]string, len(bulk.Calls))
	for i := range bulk.Calls {
		ids[i] = cmp.Or(bulk.Calls[i].ID, ulid.Make().String())
		bulk.Calls[i].ID = ids[i]
	}
	out, refused, err := bulk.Submit(ctx, s.cfg.Calls)
	if err != nil {
		return nil, err
	}
	for i, id := range ids {
		if refused[i] != nil {
			ids[i] = ""
		} else if at := slices.IndexFunc(out.Duplicates, func(d wire.DuplicateSubmission) bool { return d.ID == id }); at >= 0 {
			ids[i] = out.Duplicates[at].Original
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
