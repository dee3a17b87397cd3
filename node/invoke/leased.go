package invoke

import (
	"context"
	"errors"
	"slices"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/prefetch"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/scheduler"
)

// An event runs on the node that holds its lease, so that it depends on no other node, and stops
// when the lease is lost. See events/DESIGN.md.

// staysHere reports whether a call must run on this node.
func staysHere(call *plugins.Call, ver *state.Version) bool {
	return ver.IsJob() || call.Delivery().Leased && !followsKey(call, ver)
}

// followsKey reports whether affinity chooses the call's node.
func followsKey(call *plugins.Call, ver *state.Version) bool {
	return call.Key != "" && ver.Config.GetAffinity()
}

// leased runs an event on this node, or returns why it should go back to its queue.
func (r *run) leased(ctx context.Context) (*plugins.Result, error) {
	here := scheduler.Decision{Node: r.path.cfg.Self, Local: true, Reason: scheduler.ReasonLeased}
	resp, err := r.send(ctx, here)
	if errors.Is(err, executor.ErrNoCapacity) && !r.target.version.IsJob() && !r.abandoned(ctx) {
		r.call.Wait = true // as in wait; the executor returns an event that gets no memory soon
		resp, err = r.send(ctx, here)
	}
	if r.call.Delivery().Leased && (errors.Is(err, errNotHere) || errors.Is(err, executor.ErrMaxConcurrency)) { // a share is moving, or in use
		return nil, r.saturated()
	}
	resp, err = r.conclude(ctx, resp, err)
	if busy, ok := errors.AsType[*plugins.BusyError](err); ok {
		busy.Elsewhere = true
	}
	return resp, err
}

// job is leased for a job, which also stays here if an engine outside the cluster has delivered it.
func (r *run) job(ctx context.Context) (*plugins.Result, error) {
	switch {
	case !r.call.Delivery().Exclusive:
		return nil, plugins.WithMessage(plugins.ErrNotStarted, "the events leader does not know yet that the function is a job")
	case r.path.cfg.Fleet.Draining(r.path.cfg.Self):
		return nil, plugins.ErrDraining
	}
	if runtimeinfo.Of(r.target.version.Config.GetRuntime()).ProcessPerCall() {
		r.call.Attributes = slices.Clip(r.call.Attributes) // the caller owns the array
		r.call.Assert(frame.AttributeJob, "true")
	}
	return r.leased(ctx)
}

// saturated returns the error for an event that no instance could take.
func (r *run) saturated() error {
	r.search.saturated = true
	return dispatch.ErrSaturated
}

// Offer implements [dispatch.Invoker]. The dispatcher asks until a backlog ends, so each answer is for the
// version and the share that would get the event by then.
func (p *Path) Offer(call *plugins.Call) (offer prefetch.Offer, needsPlace bool) {
	view := p.cfg.View()
	var asked *state.Version
	for _, pick := range []float64{0, 1} { // both versions of a split alias
		ver, err := view.Resolve(state.AppName(call.App), state.FunctionName(call.Function), call.Qualifier, pick)
		if err != nil || !runsHere(call, ver) {
			return prefetch.Offer{}, false
		}
		if t := p.tables.find(view, ver); t.spec != nil && ver != asked {
			own := p.cfg.Local.Offer(t.spec)
			offer = prefetch.Offer{Now: max(offer.Now, own.Now), Soon: max(offer.Soon, own.Soon)}
		}
		asked = ver
	}
	return offer, true
}

// Reserve implements [dispatch.Invoker].
func (p *Path) Reserve(call *plugins.Call) dispatch.Place {
	view := p.cfg.View()
	ver, err := view.Resolve(state.AppName(call.App), state.FunctionName(call.Function), call.Qualifier, pickOf(call))
	if err != nil || !runsHere(call, ver) {
		return nil
	}
	spec := p.tables.find(view, ver).spec
	if spec == nil {
		return nil
	}
	place := p.cfg.Local.Reserve(spec)
	if place == nil {
		return nil
	}
	if ver.Task != nil {
		place.Borrow(ver.Task.GetName())
	}
	return place
}

// runsHere reports whether an event's call needs a place on this node. A call that only starts a durable execution needs no instance.
func runsHere(call *plugins.Call, ver *state.Version) bool {
	startsExecution := ver.Config.GetDurable() && !call.Replay
	isSite := runtimeinfo.Of(ver.Config.GetRuntime()).Code == runtimeinfo.Site
	if startsExecution || isSite {
		return false
	}
	return ver.IsJob() || !followsKey(call, ver)
}

// Fetch implements [dispatch.Invoker].
func (p *Path) Fetch(ctx context.Context, call *plugins.Call) (_ *plugins.Input, release func(), _ error) {
	view := p.cfg.View()
	ver, err := view.Resolve(state.AppName(call.App), state.FunctionName(call.Function), call.Qualifier, pickOf(call))
	if err == nil && staysHere(call, ver) {
		if t := p.tables.find(view, ver); t.spec != nil {
			return p.cfg.Local.Fetch(ctx, t.spec, call)
		}
	}
	return call.Input, func() {}, nil // Deliver will forward it, or say why it cannot run
}
