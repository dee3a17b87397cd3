package capacity

import "time"

// Delay is the mean time that a call may lose to its placement, in waiting for a CPU or on the way to
// another node, before that is worth a further instance. It is about what a proxy adds.
// The other delays of placement and scaling are multiples of it.
const Delay = 2 * time.Millisecond
