package tasks

import (
	"time"

	"github.com/covey-dev/covey/plugins/frame"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// Setting applies to all calls of a task. covey.yaml can override it, and the deploy checks its value.
type Setting func(*frame.Task)

// Timeout limits the run time of a call. The default is the function's, or an hour for a [Job].
func Timeout(d time.Duration) Setting { return func(t *frame.Task) { t.TimeoutMS = millis(d) } }

// Attempts is how often a call is tried before it becomes a dead letter. 1 means that it is never retried.
func Attempts(n uint32) Setting { return func(t *frame.Task) { t.Attempts = max(n, 1) } }

// Backoff bounds the delay before a retry, which grows from shortest to longest.
func Backoff(shortest, longest time.Duration) Setting {
	return func(t *frame.Task) {
		t.MinBackoffMS = millis(shortest)
		t.MaxBackoffMS = millis(longest)
	}
}

// MaxAge ends the retries of a call that long after it was accepted.
func MaxAge(d time.Duration) Setting { return func(t *frame.Task) { t.MaxAgeMS = millis(d) } }

// Rate limits how many calls begin in a second, across the cluster.
func Rate(perSecond float64) Setting { return func(t *frame.Task) { t.Rate = perSecond } }

// MaxConcurrency limits how many of the task's submitted calls run at once, across the cluster.
func MaxConcurrency(n uint32) Setting { return func(t *frame.Task) { t.MaxConcurrency = n } }

// GroupRate is like [Rate] for each group; see [WithGroup].
func GroupRate(perSecond float64) Setting { return func(t *frame.Task) { t.GroupRate = perSecond } }

// GroupMaxConcurrency is like [MaxConcurrency] for each group.
func GroupMaxConcurrency(n uint32) Setting { return func(t *frame.Task) { t.GroupMaxConcurrency = n } }

// Priority is that of the calls which state none. It also decides between the tasks of one function.
func Priority(p covey.Priority) Setting { return func(t *frame.Task) { t.Priority = string(p) } }

// Job gives each call an instance of its own, in which it may run for up to a day.
func Job() Setting { return func(t *frame.Task) { t.Job = true } }

// Schedule runs the task with the zero value as its input. expression is a schedule trigger's, such as "0 2 * * *" or "rate(5 minutes)".
// zone is a name such as "Europe/Berlin", or "" for UTC.
func Schedule(expression, zone string) Setting {
	return func(t *frame.Task) {
		t.Schedule = expression
		t.Zone = zone
	}
}

// millis rounds up, because 0 would mean the default.
func millis(d time.Duration) uint64 { return uint64(max((d + time.Millisecond - 1).Milliseconds(), 1)) }
