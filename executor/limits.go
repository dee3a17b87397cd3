package executor

import (
	"time"

	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/plugins"
)

// A limit exists because the owner has set it, or because the machine has it. Without the owner's, Spec.Memory is
// only what Kubernetes calls a request, and the guard in pressure.go protects the neighbours.

// heapCeiling sizes the heap of a runtime with a garbage collector if the owner has set no memory. Such a runtime
// would otherwise fill the node before it collects.
const heapCeiling = 2 << 30

// memoryLimits are the sizes that an instance starts with, in bytes.
type memoryLimits struct {
	// limit is where the kernel kills, and heap the memory that its runtime plans with.
	limit, heap int64
}

// limitsOf returns the sizes for a version's next instance. A quarter of the node stays for the other functions.
func (e *Executor) limitsOf(spec *Spec) memoryLimits {
	if spec.MaxMemory == 0 || !e.cfg.Overcommit {
		return memoryLimits{limit: spec.Memory, heap: spec.Memory}
	}
	spare := e.cfg.Memory / 4 * 3 >> 20 << 20
	limit := max(spec.Memory, min(spec.MaxMemory, spare))
	return memoryLimits{limit: limit, heap: min(limit, heapCeiling)}
}

// estimate returns the bytes by which the node admits an instance; see [capacity.ExpectedMemory].
func (e *Executor) estimate(spec *Spec, peak int64, observations int) int64 {
	limit := e.limitsOf(spec).limit
	if observations <= 0 {
		return min(max(spec.Memory, peak+peak/4), limit)
	}
	return capacity.ExpectedMemory(limit, peak, observations)
}

// roomAbove returns how much calls may add to an instance that uses idle bytes.
func (m memoryLimits) roomAbove(idle int64) int64 { return min(m.limit-idle, m.heap) }

// billedMemory returns the bytes by which a call's usage counts: the owner's limit, or else the estimate.
func billedMemory(in *instance) int64 { return min(max(in.spec.Memory, in.charged.Load()), in.limit) }

// timeoutOf returns how long a call may run, without any extension.
func (s *Spec) timeoutOf(call *plugins.Call) time.Duration {
	if call.Task != "" {
		return call.Timeout
	} else if call.Watched {
		return max(s.Timeout, s.WatchedTimeout)
	}
	return s.Timeout
}

// checkShare kills a busy instance whose calls could outlast its node's share of maxConcurrency. The cluster gives a lost
// node's share away after Spec.Timeout, which a map's call may exceed. held is when the share was last seen to be valid.
func checkShare(in *instance, held *time.Time, now time.Time) {
	spec, share := in.p.spec.Load(), in.p.e.cfg.Share
	if !in.watched.Load() || !spec.Capped || share == nil {
		return
	}
	if _, err := share(spec.App, spec.Function); err == nil {
		*held = now
	} else if now.Sub(*held) > spec.Timeout/2 {
		in.stop(stop{when: killNow, reason: "its node has lost touch with the cluster, and other nodes may get its share of maxConcurrency"})
	}
}
