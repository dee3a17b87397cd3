package scale

// Reason says why instances start, or what holds the next one back. Its value labels metrics.
type Reason string

// The reasons to start instances.
const (
	ForMinimum  Reason = "minimum"
	ForQueue    Reason = "queue"
	ForHeadroom Reason = "headroom"
	// ForPlacement means that an entry node has asked for the instance.
	ForPlacement Reason = "placement"
	// ForPrewarm means that the function's traffic has needed the instance lately.
	ForPrewarm Reason = "prewarm"
)

// The reasons to start none.
const (
	Enough    Reason = "enough"
	Starting  Reason = "starting"
	Ramping   Reason = "ramping"
	ShortWait Reason = "short_wait"
	NoCPU     Reason = "no_cpu"
	OnePerCPU Reason = "one_per_cpu"
)

// The hard limits, which the caller applies.
const (
	AtMaximum    Reason = "max_instances"
	NoRoom       Reason = "no_room"
	Sealed       Reason = "sealed"
	FailedStarts Reason = "failed_starts"
	Unhealthy    Reason = "unhealthy"
	Stopping     Reason = "stopping"
)

// Explain returns the reason in words, with the remedy if one is needed.
func (r Reason) Explain() string {
	return map[Reason]string{
		ForMinimum:   "starting instances to reach the minimum",
		ForQueue:     "starting instances for queued calls",
		ForHeadroom:  "starting instances, because calls wait behind each other",
		Enough:       "the instances keep up",
		Starting:     "waiting for instances that are starting",
		Ramping:      "the instances can still take more calls",
		ShortWait:    "the queue is too short to be worth a start",
		NoCPU:        "no CPU is left for another instance; if this lasts, add a node",
		OnePerCPU:    "each CPU has an instance",
		AtMaximum:    "at this node's part of maxInstances; raise it",
		NoRoom:       "no memory or disk is left for another instance; see `covey status`",
		Sealed:       "the node cannot read the function's secrets; see `covey status`",
		FailedStarts: "backing off after failed starts; see `covey logs`",
		Unhealthy:    "an instance fails its health check, and replacements back off; see `covey logs`",
		Stopping:     "the node is stopping",
	}[r]
}
