package keepalive

import "time"

const (
	// LongTTL is how long an instance that is worth keeping stays without a call. It is more than a day,
	// so that the instances of one daily peak serve the next.
	LongTTL = 25 * time.Hour
	// DefaultTTL applies to any other instance if it is its version's last on the node, and SurplusTTL if it is not.
	DefaultTTL, SurplusTTL = 10 * time.Minute, time.Minute
	// ReplacedTTL applies to a replaced version. It covers the nodes that learn of a deploy late.
	ReplacedTTL = 2 * time.Second
	// SlowStart is the shortest start that is worth an idle instance's memory.
	SlowStart = 50 * time.Millisecond
	// CPUWindow is the longest time that Idle.CPU may cover.
	CPUWindow = 5 * time.Minute
	// maxIdleCPU is 2 % of that window: ten times what an idle uvicorn uses, and more than a garbage collection.
	maxIdleCPU = CPUWindow / 50
)

// Idle describes an instance that has no call.
type Idle struct {
	// TTL is the idleTTL that the function's author has set, or 0.
	TTL time.Duration
	// Start is how long the version takes to start on an idle node.
	Start time.Duration
	// Live means that an alias or a trigger leads to the version, and that the instance has its current
	// secrets and runtime. Replaced means that a deploy has passed over the version, and no call needs it.
	Live, Replaced bool
	// Last means that no other instance on the node can take its calls.
	Last bool
	Use
}

// Use is what an instance does between its calls.
type Use struct {
	// CPU is the time that it has computed, within the latest CPUWindow.
	CPU time.Duration
	// Connections counts those to servers outside the cluster.
	Connections int
}

// Costly reports whether keeping the instance takes more than memory. Quiet functions must not
// fill a database's slots, or use the CPUs.
func (u Use) Costly() bool { return u.Connections > 0 || u.CPU > maxIdleCPU }

// TTL returns how long the instance may stay without a call, unless its memory is needed sooner.
func TTL(in Idle) time.Duration {
	worthKeeping := in.Live && in.Start >= SlowStart && !in.Costly()
	switch {
	case in.Replaced && in.TTL > 0:
		return min(ReplacedTTL, in.TTL)
	case in.Replaced:
		return ReplacedTTL
	case in.TTL > 0:
		return in.TTL
	case worthKeeping:
		return LongTTL
	}
	return InUseFor(in.Last)
}

// InUseFor returns how long after a call an instance counts as in use. From then on it is only kept:
// its memory counts as free, and its app pays nothing for it.
func InUseFor(last bool) time.Duration {
	if last {
		return DefaultTTL
	}
	return SurplusTTL
}

// Demote returns the priority of a kept instance. Its memory counts as free, so the result is
// below every [Priority]. Kept instances retain their order.
func Demote(priority float64) float64 { return -1 / (1 + priority) }
