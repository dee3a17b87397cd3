package capacity

import "time"

// Cost is what a version's recent calls have taken on a node. A field is zero until it has been measured.
type Cost struct {
	// Call is the mean duration of a call, and CPU its mean CPU time.
	Call, CPU time.Duration
	// Start is the mean duration of a cold start.
	Start time.Duration
	// Weight is the fraction of the calls in flight that compute, or wait to. The others wait for something else.
	Weight float64
	// Serial means that calls share an instance that computes for one at a time, as an event loop does.
	Serial bool
	// Trickle is the result of IsTrickle for the node's recent load.
	Trickle bool
}

// IsTrickle reports whether calls that keep so many CPUs busy meet too rarely to need a second instance.
// If each meeting cost a whole call, the mean loss would still be under Delay.
func (c *Cost) IsTrickle(cpus float64) bool { return c.CPU > 0 && cpus*float64(c.CPU) < float64(Delay) }
