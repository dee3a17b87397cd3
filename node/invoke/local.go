package invoke

import (
	"context"
	"errors"
	"fmt"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/scheduler"
)

// errNotHere refuses a call for a version that this node does not know yet, or
// has no share of.
var errNotHere = fmt.Errorf("version may not run on this node: %w", plugins.ErrNotStarted)

// errCrowded sends a call back that may find a better place.
var errCrowded = fmt.Errorf("%w: %w", scheduler.ErrOverloaded, plugins.ErrNotStarted)

// Serve runs a call that a peer sent, and never forwards it. It is the peer link's handler.
// Even with an error there is a result, which carries this node's load for the version.
func (p *Path) Serve(ctx context.Context, _ state.NodeID, call *plugins.Call) (*plugins.Result, error) {
	view := p.cfg.View()
	ver := view.Version(state.VersionKey{
		App: state.AppName(call.App), Function: state.FunctionName(call.Function), Number: state.VersionNumber(call.Version),
	})
	if ver == nil {
		return &plugins.Result{Load: new(capacity.Load)}, errNotHere
	}
	t := p.tables.find(view, ver)
	load := p.load(t)
	if t.spec != nil && !scheduler.ShouldTake(load, t.cpus, call.Force) {
		return &plugins.Result{Load: &load}, errCrowded
	}
	resp, err := p.local(ctx, t, call)
	if resp == nil {
		resp = new(plugins.Result)
	}
	load = p.load(t)
	resp.Load = &load
	return resp, err
}

// Depth is how deep the invocation with that id is, if it runs on this node; host
// calls on its behalf are one deeper. An invocation by a client has depth zero.
func (p *Path) Depth(requestID string) uint8 {
	if d, ok := p.depths.Load(requestID); ok {
		return d.(uint8)
	}
	return 0
}

// load is this node's own load for a version.
func (p *Path) load(t *target) capacity.Load {
	if t.spec == nil {
		return capacity.Load{Full: true}
	}
	load := p.cfg.Local.Load(t.spec.Key)
	load.Full = full(&load, t.spec)
	if t.spec.Reserved {
		// Other versions use the share as well: what they leave is what is free.
		load.Free = max(min(load.Free, t.reserved-load.Entered), 0)
		load.Queued += load.Waiting
		load.Full = load.Full || (load.Entered >= t.reserved && load.Waiting >= t.spec.Queue)
	}
	return load
}

// full tells that the next call would be refused: nothing is free, nothing may be
// started, and nobody may wait any more.
func full(l *capacity.Load, spec *executor.Spec) bool {
	atMax := spec.Max > 0 && l.Instances+l.Starting >= spec.Max
	return l.Free == 0 && atMax && l.Queued >= spec.Queue
}

// local runs a call in this node's executor.
func (p *Path) local(ctx context.Context, t *target, call *plugins.Call) (*plugins.Result, error) {
	if t.spec == nil {
		return nil, errNotHere
	}
	if call.Depth > 0 {
		p.depths.Store(call.RequestID, call.Depth)
		defer p.depths.Delete(call.RequestID)
	}
	resp, err := p.cfg.Local.Invoke(ctx, t.spec, call)
	t.counts.ranHere(err)
	if exit, ok := errors.AsType[*plugins.ExitError](err); ok && !t.idempotent && !errors.Is(err, plugins.ErrNotStarted) {
		// The call cannot be retried, so report the instance's exit like a panic.
		err = &plugins.FunctionError{Type: "Runtime.ExitError", Message: exit.Error(), Unhandled: true}
	}
	resp, err = classify(resp, err)
	if err == nil && call.WantLogs && p.cfg.Logs != nil {
		resp.LogTail = p.cfg.Logs(t.version.Key.FunctionKey(), call.RequestID)
	}
	return resp, err
}

// classify reduces an attempt's outcome to either a result or a platform error. A failure
// of the function itself is a result.
func classify(resp *plugins.Result, err error) (*plugins.Result, error) {
	if err == nil {
		return resp, nil
	}
	if failure, ok := errors.AsType[*plugins.FunctionError](err); ok {
		if resp == nil {
			resp = new(plugins.Result)
		}
		resp.FunctionError = failure
		return resp, nil
	}
	resp.Release()
	if errors.Is(err, executor.ErrTimeout) {
		err = fmt.Errorf("%w: %w", plugins.ErrTimeout, err)
	}
	return nil, err
}
