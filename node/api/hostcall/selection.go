package hostcall

import (
	"context"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/async"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/node/api/submission"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// Selection counts groups, and acts on the calls that a selector matches. [async.Calls] implements it.
type Selection interface {
	Group(ctx context.Context, app, group string, wait time.Duration) (*eventspb.GroupInfo, error)
	List(ctx context.Context, app string, q async.Query) (async.Listing, error)
	CancelAllRisk(ctx context.Context, app string, sel async.Selector) (risk string, err error)
	CancelAll(ctx context.Context, app string, sel async.Selector) (int, error)
	RedriveAll(ctx context.Context, app string, sel async.Selector) (int, error)
}

// defaultListed is the size of a page of calls.
const defaultListed = 100

func (s *Server) group(ctx context.Context, r *request) (*plugins.HostReply, error) {
	if err := s.mayInvoke(r, ""); err != nil { // a group may have calls of any function
		return nil, err
	}
	if err := wire.CheckGroup(r.Target); err != nil {
		return nil, problem(frame.ErrorInvalid, "%v", err)
	}
	wait, err := r.millis(frame.OptionWait, 0)
	if err != nil {
		return nil, err
	}
	counts, err := s.cfg.Calls.Group(ctx, r.on.App, r.Target, wait)
	if err != nil {
		return nil, err
	}
	return jsonReply(submission.Group(r.Target, counts))
}

// selector parses and authorizes the request's body.
func (s *Server) selector(r *request) (async.Selector, error) {
	var in wire.Selector
	if err := r.decode(&in); err != nil {
		return async.Selector{}, err
	}
	return async.Selector(in), s.mayInvoke(r, in.Function)
}

func (s *Server) listCalls(ctx context.Context, r *request) (*plugins.HostReply, error) {
	selector, err := s.selector(r)
	if err != nil {
		return nil, err
	}
	limit, err := r.number(frame.OptionMax, defaultListed)
	if err != nil {
		return nil, err
	}
	page, err := s.cfg.Calls.List(ctx, r.on.App, async.Query{Selector: selector, Limit: int(min(limit, async.MaxList)), Marker: r.options[frame.OptionAfter]})
	if err != nil {
		return nil, err
	}
	return jsonReply(submission.Page(state.AppName(r.on.App), page))
}

func (s *Server) cancelCalls(ctx context.Context, r *request) (*plugins.HostReply, error) {
	selector, err := s.selector(r)
	if err != nil {
		return nil, err
	}
	risk, err := s.cfg.Calls.CancelAllRisk(ctx, r.on.App, selector)
	if err != nil {
		return nil, err
	}
	if risk != "" {
		return nil, unconfirmed(risk)
	}
	return affected(s.cfg.Calls.CancelAll(ctx, r.on.App, selector))
}

func (s *Server) redriveCalls(ctx context.Context, r *request) (*plugins.HostReply, error) {
	selector, err := s.selector(r)
	if err != nil {
		return nil, err
	}
	return affected(s.cfg.Calls.RedriveAll(ctx, r.on.App, selector))
}

func affected(n int, err error) (*plugins.HostReply, error) {
	if err != nil {
		return nil, err
	}
	return jsonReply(wire.Affected{Affected: n})
}
