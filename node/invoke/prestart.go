package invoke

import (
	"context"
	"math"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/scheduler"
)

const (
	// prestartAttempt is the attempt number of a call that only asks a peer for an instance.
	// The peer always refuses it.
	prestartAttempt = math.MaxUint32
	// prestartTimeout limits how long the real call waits for that refusal.
	prestartTimeout = 20 * time.Millisecond
)

// prestart asks a node to start an instance for later calls. It is only a hint, so it ignores errors.
func (r *run) prestart(ctx context.Context, node state.NodeID) {
	if node == r.path.cfg.Self {
		r.path.prestart(r.target)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, prestartTimeout)
	defer cancel()
	call := plugins.NewCall(r.call.RequestID, r.call.App, r.call.Function, "", nil)
	call.Version = uint64(r.target.version.Key.Number)
	call.Attempt = prestartAttempt
	resp, _ := r.path.cfg.Remote.Call(ctx, node, &call)
	resp.Release()
}

// prestart starts another instance on this node if that would help. It does not wait.
func (p *Path) prestart(t *target) {
	if load := p.load(t); scheduler.ShouldPrestart(load, t.cpus) {
		_ = p.cfg.Local.Warm(t.spec, load.Instances+1) // it fails only while the node stops
	}
}
