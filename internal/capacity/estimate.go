package capacity

import "time"

// Estimate is what a function is known to need. A field is zero until it has been measured.
type Estimate struct {
	// Start and Call are how long each takes on an idle node. CPU is the CPU time of a finished call.
	Start, Call, CPU time.Duration
	// CallBytes is the memory that a call adds to a shared instance.
	CallBytes int64
	// CallsPerHour is the function's use in the whole cluster. Only the leader knows it.
	CallsPerHour uint64
}

// Demand is a node's report on one version, for the leader's estimate.
type Demand struct {
	App, Function string
	Version       uint64
	// Calls counts those that have arrived since the previous report, and Need is the most instances that they needed.
	Calls, Need int
	// Ready counts the instances on the node.
	Ready int
	// Keep is how long a need is worth remembering. It is 0 if the version is not worth prewarming.
	Keep time.Duration
	// Costly means that its idle instances compute or hold connections, so that one is enough.
	Costly bool
	// Estimate has the node's own measurements.
	Estimate Estimate
}
