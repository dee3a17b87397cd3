package hostcall

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/async"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/node/api/submission"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// Calls stores and tracks asynchronous calls. [async.Calls] implements it.
type Calls interface {
	submission.Store
	Selection
	Accept(ctx context.Context, call *dispatch.Submission) (id string, err error)
	SetProgress(ctx context.Context, app, queue, id string, value []byte) error
	Status(ctx context.Context, app, id string) (*async.Status, error)
	Wait(ctx context.Context, app string, from *async.Status, limit time.Duration, failures uint32) (*async.Status, error)
	OpenResponse(ctx context.Context, app string, r *dispatch.Result) (io.ReadCloser, error)
	CancelRisk(ctx context.Context, app, id string) (risk string, err error)
	Cancel(ctx context.Context, app, id string) (overlaps bool, err error)
}

// callOperations serve the host calls about submitted calls. Their targets name no function, so each authorizes itself.
var callOperations = map[string]func(*Server, context.Context, *request) (*plugins.HostReply, error){
	frame.OpProgress: (*Server).progress,
	frame.OpStatus:   (*Server).status,
	frame.OpResult:   (*Server).result,
	frame.OpCancel:   (*Server).cancel,

	frame.OpGroup:        (*Server).group,
	frame.OpListCalls:    (*Server).listCalls,
	frame.OpCancelCalls:  (*Server).cancelCalls,
	frame.OpRedriveCalls: (*Server).redriveCalls,
}

// mayInvoke returns an error unless the caller may invoke a function of the request's app, or all of them if the name is empty.
// A function that may make a call may also follow it and cancel it.
func (s *Server) mayInvoke(r *request, function string) error {
	r.on.Name = cmp.Or(function, "*")
	return s.cfg.Guard.Check(auth.CallerOf(r.caller), r.on)
}

func (s *Server) progress(ctx context.Context, r *request) (*plugins.HostReply, error) {
	return newReply(), s.cfg.Calls.SetProgress(ctx, r.caller.App, r.Queue, r.RequestID, r.Body)
}

// findCall returns the status of the call that is the request's target.
func (s *Server) findCall(ctx context.Context, r *request) (*async.Status, error) {
	if r.Target == "" {
		return nil, problem(frame.ErrorInvalid, "%s needs the ID of a call", r.Op)
	}
	call, err := s.cfg.Calls.Status(ctx, r.on.App, r.Target)
	if err != nil {
		return nil, err
	}
	err = s.mayInvoke(r, call.Function)
	if err != nil && r.on.App != r.caller.App { // the denial would tell another app's IDs and functions
		return nil, async.UnknownCall(r.on.App, r.Target)
	}
	return call, err
}

func (s *Server) status(ctx context.Context, r *request) (*plugins.HostReply, error) {
	wait, err := r.millis(frame.OptionWait, 0)
	if err != nil {
		return nil, err
	}
	call, err := s.findCall(ctx, r)
	if err != nil {
		return nil, err
	}
	if call, err = s.cfg.Calls.Wait(ctx, r.on.App, call, wait, async.AnyFailures); err != nil {
		return nil, err
	}
	if wait > 0 {
		return jsonReply(submission.WithResponse(state.AppName(r.on.App), call))
	}
	return jsonReply(submission.Status(state.AppName(r.on.App), call))
}

func (s *Server) result(ctx context.Context, r *request) (*plugins.HostReply, error) {
	call, err := s.findCall(ctx, r)
	if err != nil {
		return nil, err
	}
	if call.Status != dispatch.StatusSucceeded {
		return nil, problem(frame.ErrorConflict, "there is no result: the call is %s", call.Status)
	}
	if call.Bytes > s.cfg.MaxBody {
		return nil, problem(frame.ErrorTooLarge, "the result has %d bytes, and a function can read %d; let the call write it to a bucket", call.Bytes, s.cfg.MaxBody)
	}
	body, err := s.cfg.Calls.OpenResponse(ctx, r.on.App, &call.Result)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	reply := newReply()
	reply.ContentType = call.ContentType
	if reply.Body, err = budget.ReadAll(ctx, body); err != nil {
		return nil, fmt.Errorf("read the result of %s: %w", call.ID, err)
	}
	return reply, nil
}

func (s *Server) cancel(ctx context.Context, r *request) (*plugins.HostReply, error) {
	if _, err := s.findCall(ctx, r); err != nil {
		return nil, err
	}
	risk, err := s.cfg.Calls.CancelRisk(ctx, r.on.App, r.Target)
	if err != nil {
		return nil, err
	}
	if risk != "" {
		return nil, unconfirmed(risk)
	}
	_, err = s.cfg.Calls.Cancel(ctx, r.on.App, r.Target)
	return newReply(), err
}

// unconfirmed refuses a cancellation that has a risk, which only a person can accept.
func unconfirmed(risk string) error {
	return problem(frame.ErrorConflict, "the cancellation would %s", risk)
}
