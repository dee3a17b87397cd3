// Package scale decides how the calls of one version run on one node. A [Pool] owns the version's queue, its
// slots and its controllers. It takes events, and returns grants, refusals and starts. It has no clock,
// lock or I/O: the executor and the simulator both drive it, and keep processes, memory and health to themselves.
//
// Below capacity, no call should wait beside an idle CPU. [Work] follows the kernel's totals of time run and
// time waited, and says how many event loops keep headroom before any queue forms.
//
// At capacity, a new instance brings no CPU. A spike cannot wait for totals, so [CPU] goes by samples of
// demand: the number of threads that run or wait for a CPU, as in the load average. Within that:
//
//   - [Window] says how many calls a shared instance may run.
//   - Instances start for the rate of arrivals, by Little's law.
//   - A burst waits. If calls keep arriving faster than they begin, the queue is kept short.
//
// Events can wait in their broker, so a pool offers a [Place] only for as many as [Backlog] finds to fit.
// [Need] says how many instances to have ready next time.
//
// For the workloads behind the rules, and the source of each constant, see docs/internals/scaling.md.
//
// A crowd is so many calls of a backlog at once that they fail.
package scale

import "github.com/covey-dev/covey/internal/capacity"

const (
	// Interval is how often the caller takes samples while calls wait.
	Interval = 5 * capacity.Delay
	// MaxLag is how long an instance may leave a call unread before it counts as blocked.
	MaxLag = 10 * Interval
	// Target is the wait from which a version is at capacity. Under overload, its queue is cut to that.
	Target = 25 * Interval
	// ReadInterval is the longest time between two readings of a shared instance that gets calls.
	ReadInterval = 2 * Target

	// period is the time over which rates are measured, unless a call takes longer.
	period = 4 * Target
	// manyCalls is the number for each CPU from which the samples are more frequent, because the windows grow.
	manyCalls = 8
)
