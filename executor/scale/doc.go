// Package scale is the scaling policy for one version on one node. It has two duties.
//
// Below capacity, no call should wait beside an idle CPU. [Work] follows the kernel's totals of
// time run and time waited, and says how many instances keep headroom before any queue forms.
//
// At capacity, a new instance brings no CPU. A spike cannot wait for totals, so these go by samples of
// demand: the number of threads that run or wait for a CPU, as in the load average.
//
//   - [Window]: how many calls may a shared instance run?
//   - [Queue]: how many calls may wait? A burst waits, and lasting overload is refused.
//
// Events can wait in their queue, so [Backlog] admits them by what whole calls have cost.
//
// [Starts] combines both, and gives a [Reason]. [Need] says how many instances to have ready next time.
//
// The package is pure. It has no clock, lock or I/O, and the executor and the simulator both run it.
// For the workloads behind its rules, see docs/internals/scaling.md.
package scale

import (
	"time"

	"github.com/covey-dev/covey/internal/capacity"
)

const (
	// Interval is how often the caller takes samples while calls wait.
	Interval = 5 * capacity.Delay
	// MaxLag is how long an instance may leave a call unread before it counts as blocked.
	MaxLag = 10 * Interval
	// Target is the wait from which a version is at capacity. Under overload, its queue is cut to that.
	Target = 25 * Interval
	// ReadInterval is the longest time between two readings of a shared instance that gets calls.
	ReadInterval = 2 * Target
)

// Pace returns the time between two rounds of samples. They cost CPU time, so they are rare while
// the version has few calls.
func Pace(queued, running int, cpus float64) time.Duration {
	switch {
	case queued > 0:
		return Interval
	case float64(running) > 8*cpus:
		return MaxLag / 4
	}
	return MaxLag
}

// Batch returns how many of a version's busy instances the caller samples at each interval. It
// must choose them at random, because instances that began together also compute and wait together.
func Batch(cpus int) int { return max(cpus, 2) }
