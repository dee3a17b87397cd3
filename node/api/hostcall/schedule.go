package hostcall

import (
	"cmp"
	"context"

	"github.com/covey-dev/covey/events/async"
	"github.com/covey-dev/covey/node/api/submission"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// schedule stores a schedule. It outlives the running call, so it inherits neither its group nor its depth.
func (s *Server) schedule(ctx context.Context, r *request) (*plugins.HostReply, error) {
	var in wire.ScheduleSpec
	if err := r.decode(&in); err != nil {
		return nil, err
	}
	in.Qualifier = cmp.Or(r.qualifier, in.Qualifier)
	return replyWith(submission.PutSchedule(ctx, s.cfg.Calls, r.on.App, r.on.Name, in))
}

func (s *Server) unschedule(ctx context.Context, r *request) (*plugins.HostReply, error) {
	return newReply(), submission.DeleteSchedule(ctx, s.cfg.Calls, r.on.App, r.on.Name, r.options[frame.OptionKey])
}

func (s *Server) listSchedules(ctx context.Context, r *request) (*plugins.HostReply, error) {
	limit, err := r.number(frame.OptionMax, defaultListed)
	if err != nil {
		return nil, err
	}
	return replyWith(submission.ListSchedules(ctx, s.cfg.Calls, r.on.App, r.on.Name, r.options[frame.OptionAfter], int(min(limit, async.MaxList))))
}
