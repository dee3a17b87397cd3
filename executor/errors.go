package executor

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/plugins"
)

var (
	// ErrQueueFull means that the queue has reached its limit of time, bytes or calls.
	// Retry later or on another node.
	ErrQueueFull = fmt.Errorf("queue is full: %w", plugins.ErrNotStarted)

	// ErrBacklogged is an ErrQueueFull for an event, which should wait in its own queue.
	ErrBacklogged = plugins.WithMessage(ErrQueueFull, "enough calls are running on this node, so the event waits in its queue")

	// ErrCrowded accompanies the timeout or the lack of memory of an event that ran beside too many others.
	// Fewer run from then on, so a retry may succeed.
	ErrCrowded = errors.New("too many calls ran at once")

	// ErrNoCapacity means that the version has no instance and there is not enough
	// memory for one, even after evicting idle instances.
	ErrNoCapacity = fmt.Errorf("no memory for another instance: %w", plugins.ErrNotStarted)

	// ErrPreparing means that the node has no instance, and is still fetching, unpacking or compiling the
	// code. It goes on with that. Retry later or on another node.
	ErrPreparing = fmt.Errorf("the node is still preparing the code: %w", plugins.ErrNotStarted)

	// ErrMaxConcurrency means that this node's share of the function's concurrency limit
	// is in use. Retry later or on another node.
	ErrMaxConcurrency = fmt.Errorf("this node's share of the concurrency limit (maxConcurrency) is in use: %w", plugins.ErrNotStarted)

	// ErrDraining means that the node is draining and accepts no new calls.
	ErrDraining = fmt.Errorf("executor is draining: %w", plugins.ErrNotStarted)

	// ErrClosed means that Run has not started or has returned.
	ErrClosed = fmt.Errorf("executor is not running: %w", plugins.ErrNotStarted)
)

func moreCapacity(spec *Spec) string {
	if spec.Max > 0 {
		return fmt.Sprintf("raise --max-instances (this node's share is %d)", spec.Max)
	}
	return "add nodes, or set --min-instances if the load rises faster than instances start"
}

// noMemory returns an ErrNoCapacity with the sizes involved.
func (e *Executor) noMemory(n int64) error {
	return plugins.WithMessage(ErrNoCapacity, fmt.Sprintf(
		"no memory for another instance: it needs %v, and %d of the node's %d MiB are in use; lower --memory or add nodes",
		setting.Bytes((n+1<<20-1)>>20<<20), e.memory.expected()>>20, e.memory.budget>>20))
}

// timeoutError returns the plugins.ErrTimeout of a call of spec's version.
func timeoutError(spec *Spec, call *plugins.Call) error {
	if call.Task != "" {
		return fmt.Errorf("%w after %v; give task %s a higher timeout, or make it faster", plugins.ErrTimeout, call.Timeout, call.Task)
	} else if timeout := spec.timeoutOf(call); timeout > spec.Timeout {
		return fmt.Errorf("%w after %v; for longer calls, set job: true, or deploy with --set job=true", plugins.ErrTimeout, timeout)
	}
	return fmt.Errorf("%w after %v; deploy with a higher --timeout or make the function faster", plugins.ErrTimeout, spec.Timeout)
}

// StartError is returned to calls that were waiting for an instance that failed to
// start. The executor does not retry them; the caller decides whether to.
type StartError struct {
	Key Key
	// Type is the type of the error that the function reported, if any.
	Type string
	// Reason is one line for the function's author.
	Reason string
	// Log is the tail of the instance's output.
	Log string
	// Ports are those on which a web app listened, if its time ran out.
	Ports []uint16
	// StillBusy means that it was working until its time ran out.
	StillBusy bool
	// Download is as in [Started].
	Download string
	// Err is the cause.
	Err error
}

// Error names the version and the reason.
func (e *StartError) Error() string {
	return fmt.Sprintf("start instance of %s: %s", e.Key, e.Reason)
}

// Explain returns the reason and the instance's output. It omits a reason that the output
// repeats, as a stack trace does.
func (e *StartError) Explain() string {
	log := strings.TrimRight(e.Log, "\n")
	if log == "" {
		return e.Reason
	}
	if merged, ok := mergeReason(log, e.Reason); ok {
		return "it printed:\n" + merged
	}
	if head, quoted, ok := strings.Cut(e.Reason, ":\n"); ok && strings.Contains(log, quoted) {
		return head + ":\n" + log
	}
	return e.Reason + "; it printed:\n" + log
}

// mergeReason reports whether text repeats a reason of the form "Type: message". If so, it
// returns text with the further lines of the reason that it lacks.
func mergeReason(text, reason string) (string, bool) {
	lines := strings.SplitN(reason, "\n", 32)
	_, message, _ := strings.Cut(lines[0], ": ")
	message, _, _ = strings.Cut(strings.TrimPrefix(message, "Error: "), " (") // Python adds a syntax error's position
	if message == "" || !strings.Contains(text, ": "+message) {
		return "", false
	}
	for _, line := range lines[1:] {
		if !strings.Contains(text, line) {
			text = strings.TrimRight(text, "\n") + "\n" + line
		}
	}
	return text, true
}

// Unwrap returns the cause and plugins.ErrNotStarted.
func (e *StartError) Unwrap() []error { return []error{e.Err, plugins.ErrNotStarted} }

// CrashLoopError means that the version is in backoff, because its instances repeatedly
// failed to start.
type CrashLoopError struct {
	Key Key
	// Until is when the backoff expires.
	Until time.Time
	// Failures is the number of consecutive failures.
	Failures int
	// Type and Reason describe the last failure, as in [StartError].
	Type, Reason string
}

// Error includes the failure count and the last reason.
func (e *CrashLoopError) Error() string {
	return fmt.Sprintf("%s keeps failing to start (%d times, next start at %s): %s",
		e.Key, e.Failures, e.Until.Format(time.RFC3339), e.Reason)
}

// Unwrap returns plugins.ErrNotStarted.
func (e *CrashLoopError) Unwrap() error { return plugins.ErrNotStarted }

// advice returns what Config.Advise adds to a function's error.
func (e *Executor) advice(text string) string {
	if e.cfg.Advise == nil {
		return ""
	}
	return e.cfg.Advise(text)
}
