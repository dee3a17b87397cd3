package executor

import (
	"errors"
	"fmt"
	"time"

	"github.com/covey-dev/covey/plugins"
)

var (
	// ErrQueueFull means that the queue is full and no more instances can start. Retry
	// later or on another node.
	ErrQueueFull = fmt.Errorf("queue is full: %w", plugins.ErrNotStarted)

	// ErrNoCapacity means that the version has no instance and there is not enough
	// memory for one, even after evicting idle instances.
	ErrNoCapacity = fmt.Errorf("no memory for another instance: %w", plugins.ErrNotStarted)

	// ErrReserved means that this node's share of the function's reserved concurrency
	// is in use. Retry later or on another node.
	ErrReserved = fmt.Errorf("this node's share of the reserved concurrency is in use: %w", plugins.ErrNotStarted)

	// ErrDraining means that the node is draining and accepts no new calls.
	ErrDraining = fmt.Errorf("executor is draining: %w", plugins.ErrNotStarted)

	// ErrClosed means that Run has not started or has returned.
	ErrClosed = fmt.Errorf("executor is not running: %w", plugins.ErrNotStarted)

	// ErrTimeout means that a call exceeded its version's timeout or its caller's
	// deadline. All of the instance's processes are gone by the time it is returned.
	// The call may have had side effects.
	ErrTimeout = errors.New("function timed out")
)

// StartError is returned to calls that were waiting for an instance that failed to
// start. The executor does not retry them; the caller decides whether to.
type StartError struct {
	Key Key
	// Reason is one line for the function's author.
	Reason string
	// Log is the tail of the instance's output.
	Log string
	// Err is the cause.
	Err error
}

// Error names the version and the reason.
func (e *StartError) Error() string {
	return fmt.Sprintf("start instance of %s: %s", e.Key, e.Reason)
}

// Unwrap returns the cause and plugins.ErrNotStarted.
func (e *StartError) Unwrap() []error { return []error{e.Err, plugins.ErrNotStarted} }

// CrashLoopError means that the version is in backoff, because its instances repeatedly
// exited without completing a call.
type CrashLoopError struct {
	Key Key
	// Until is when the backoff expires.
	Until time.Time
	// Failures is the number of consecutive failures.
	Failures int
	// Reason describes the last failure.
	Reason string
}

// Error includes the failure count and the last reason.
func (e *CrashLoopError) Error() string {
	return fmt.Sprintf("%s keeps crashing (%d times, next start at %s): %s",
		e.Key, e.Failures, e.Until.Format(time.RFC3339), e.Reason)
}

// Unwrap returns plugins.ErrNotStarted.
func (e *CrashLoopError) Unwrap() error { return plugins.ErrNotStarted }
