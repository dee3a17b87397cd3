// Package scale is the scaling policy for one version on one node. It answers three questions:
//
//   - [Window]: how many calls may a shared instance run?
//   - [Starts]: how many more instances should start?
//   - [Queue]: how many calls may wait?
//
// All three follow from one fact: a new instance brings no CPU. So a version gets more slots only
// while its calls lack them and it has CPU to use them. An instance that keeps up gets more calls
// before another one starts, because each has its own memory and connections. A burst waits, and
// lasting overload is refused.
//
// The only CPU signal is demand: the number of threads that run or wait for a CPU, as in the load
// average. Unlike idle time, it means the same on a machine that other programs keep busy.
//
// The package is pure. It has no clock, lock or I/O, and the executor and the simulator both run it.
// For the workloads behind its rules, see docs/internals/scaling.md.
package scale

import "time"

const (
	// Interval is how often the caller takes samples while calls wait, and QuietInterval while they only run.
	Interval, QuietInterval = 10 * time.Millisecond, 25 * time.Millisecond
	// Target is the delay that the policy accepts in a queue, and again inside an instance. Both
	// together leave half of a second's budget to the call.
	Target = 250 * time.Millisecond
	// MaxLag is how long an instance may leave a call unread before it counts as blocked.
	MaxLag = 100 * time.Millisecond
)

// Batch returns how many of a version's busy instances the caller samples at each interval. It
// must choose them at random, because instances that began together also compute and wait together.
func Batch(cpus int) int { return max(cpus, 2) }
