package hostcall

import (
	"context"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/node/invoke"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// requestOf is the invocation that a function asks for.
func requestOf(r *request) (*invoke.Request, error) {
	name, qualifier, _ := strings.Cut(r.Target, ":")
	if strings.Contains(name, "/") {
		return nil, problem(frame.ErrorInvalid, "a function reaches functions of its own app %s only", r.caller.App)
	}
	return &invoke.Request{
		App: r.caller.App, Function: name, Qualifier: qualifier,
		// The body is only borrowed until Serve returns, which is after the call.
		Body: r.Body, ContentType: r.ContentType, Key: r.options[frame.OptionKey], Trace: r.options[frame.OptionTrace],
		Caller: r.caller.String(), Depth: r.depth, Attributes: r.attributes,
	}, nil
}

// invoke runs another function and waits for its answer.
func (s *Server) invoke(ctx context.Context, r *request) (*plugins.HostReply, error) {
	req, err := requestOf(r)
	if err != nil {
		return nil, err
	}
	if r.Remaining > 0 {
		req.Deadline = time.Now().Add(r.Remaining)
	}
	resp, err := s.cfg.Invoker.Invoke(ctx, req)
	if err != nil {
		return nil, err
	}
	if resp.FunctionError != nil {
		resp.Release()
		return nil, resp.FunctionError
	}
	body, err := resp.Whole(s.cfg.MaxBody)
	if err != nil {
		resp.Release()
		return nil, err
	}
	reply := &plugins.HostReply{Body: body, Release: resp.Release}
	reply.ContentType = resp.ContentType
	return reply, nil
}

// submit accepts a call that is made later.
func (s *Server) submit(ctx context.Context, r *request) (*plugins.HostReply, error) {
	req, err := requestOf(r)
	if err != nil {
		return nil, err
	}
	req.ID = ulid.Make().String()
	id, err := s.cfg.Calls.Accept(ctx, &dispatch.Call{Request: *req, Dedup: r.options[frame.OptionDedup]})
	if err != nil {
		return nil, err
	}
	return facts(frame.OptionID, id), nil
}
