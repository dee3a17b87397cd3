package hostcall

import (
	"cmp"
	"context"
	"fmt"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/async"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/node/api/submission"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// Calls is what host calls need of [async.Calls].
type Calls interface {
	submission.Calls
	SetProgress(ctx context.Context, app, queue, id string, value []byte) error
}

// defaultListed is the size of a page of calls.
const defaultListed = 100

// callOperations serve the host calls about submitted calls. Their targets name no function, so each authorizes itself.
var callOperations = map[string]func(*Server, context.Context, *request) (*plugins.HostReply, error){
	frame.OpProgress: (*Server).progress,
	frame.OpStatus:   (*Server).status,
	frame.OpResult:   (*Server).result,
	frame.OpCancel:   (*Server).cancel,

	frame.OpGroup:        (*Server).group,
	frame.OpListCalls:    (*Server).listCalls,
	frame.OpCancelCalls:  actOnSelected(submission.Calls.CancelAll),
	frame.OpRedriveCalls: actOnSelected(submission.Calls.RedriveAll),
	frame.OpDeleteCalls:  actOnSelected(submission.Calls.DeleteAll),
}

// principalOf returns the caller of a request. A function that may make a call may also follow it and cancel it.
func (s *Server) principalOf(r *request) submission.Principal {
	return submission.Principal{App: r.on.App, May: func(app, function string) error {
		r.on.App = app
		r.on.Name = cmp.Or(function, "*")
		return s.cfg.Guard.Check(auth.CallerOf(r.caller), r.on)
	}}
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
	err = s.principalOf(r).May(r.on.App, call.Function)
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
	if call.Status == dispatch.StatusSucceeded && call.Bytes > s.cfg.MaxBody {
		return nil, problem(frame.ErrorTooLarge, "the result has %d bytes, and a function can read %d; let the call write it to a bucket", call.Bytes, s.cfg.MaxBody)
	}
	body, err := submission.OpenResult(ctx, s.cfg.Calls, r.on.App, call)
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
	return newReply(), s.cfg.Calls.Cancel(ctx, r.on.App, r.Target)
}

func (s *Server) group(ctx context.Context, r *request) (*plugins.HostReply, error) {
	if err := s.principalOf(r).May(r.on.App, ""); err != nil { // a group may have calls of any function
		return nil, err
	}
	wait, err := r.millis(frame.OptionWait, 0)
	if err != nil {
		return nil, err
	}
	return replyWith(submission.Counts(ctx, s.cfg.Calls, r.on.App, r.Target, wait))
}

func (s *Server) listCalls(ctx context.Context, r *request) (*plugins.HostReply, error) {
	in, err := submission.DecodeSelector(r.Body, r.decodeText)
	if err != nil {
		return nil, err
	}
	limit, err := r.number(frame.OptionMax, defaultListed)
	if err != nil {
		return nil, err
	}
	page := async.Query{Limit: int(min(limit, async.MaxList)), Marker: r.options[frame.OptionAfter]}
	return replyWith(s.principalOf(r).List(ctx, s.cfg.Calls, in, page))
}

func actOnSelected(act submission.Action) func(*Server, context.Context, *request) (*plugins.HostReply, error) {
	return func(s *Server, ctx context.Context, r *request) (*plugins.HostReply, error) {
		in, err := submission.DecodeSelector(r.Body, r.decodeText)
		if err != nil {
			return nil, err
		}
		return replyWith(s.principalOf(r).Act(ctx, s.cfg.Calls, act, in))
	}
}

// replyWith returns the JSON of an operation's answer, or its error.
func replyWith[T any](answer T, err error) (*plugins.HostReply, error) {
	if err != nil {
		return nil, err
	}
	return jsonReply(answer)
}
