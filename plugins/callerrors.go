package plugins

import (
	"errors"
	"fmt"
	"time"
)

// These errors are the platform's final word on a Call, after placement and retries. The
// errors of a single instance are in errors.go.
var (
	// ErrNotFound means that this node does not know the function or its qualifier. A caller
	// that has just deployed it may retry, because the node may be behind.
	ErrNotFound = errors.New("unknown function")
	// ErrTimeout means that the call ran out of time. Its effects are unknown.
	ErrTimeout = errors.New("invocation timed out")
	// ErrDraining means that this node accepts no new calls. Try another node.
	ErrDraining = errors.New("node is draining")
	// ErrInterrupted means that a node has ended the call of an event because it is stopping. The
	// call may have begun, but is not to blame. A function cannot cause this error.
	ErrInterrupted = errors.New("its node was stopped while it ran")
	// ErrLinkBroken means that the link to another node failed during the call, perhaps because that node is gone.
	// The outcome is unknown unless the error also wraps ErrNotStarted.
	ErrLinkBroken = errors.New("link to the node broke")
	// ErrTooDeep means that the call exceeds MaxDepth, most likely because of a loop.
	ErrTooDeep = errors.New("invocation depth limit reached")
	// ErrJob means that the function is a job, and the call was synchronous.
	ErrJob = errors.New("a job can only be called asynchronously")
	// ErrCanceled means that the caller left before the result arrived.
	ErrCanceled = errors.New("caller is gone")
)

// BusyError means that every node that may run the function is at its limit. The call did
// not start.
type BusyError struct {
	Function string
	// Reason is why the last node refused the call.
	Reason string
	// RetryAfter is how long the caller should wait before retrying.
	RetryAfter time.Duration
	// Absent means that the function has a node selector, and that none of its nodes is up.
	Absent bool
	// Elsewhere means that only this node has refused an event, which should go back to its queue for another.
	Elsewhere bool
}

func (e *BusyError) Error() string {
	return fmt.Sprintf("no capacity for %s: %s", e.Function, e.Reason)
}

// StartError means that no instance could be started: its initialization failed, it crashed,
// or no node can run it. The call did not start.
type StartError struct {
	Function string
	// Type is the type of the error that the function reported, if any.
	Type string
	// Reason explains the failure to the function's author, and includes what the function printed.
	Reason string
}

func (e *StartError) Error() string {
	return fmt.Sprintf("start an instance of %s: %s", e.Function, e.Reason)
}

// UnknownOutcomeError means that the node or instance was lost during the call, and that the
// call could not safely be retried.
type UnknownOutcomeError struct {
	Function string
	Err      error
}

func (e *UnknownOutcomeError) Error() string {
	return fmt.Sprintf("outcome of %s is unknown: %v", e.Function, e.Err)
}

func (e *UnknownOutcomeError) Unwrap() error { return e.Err }

// WithMessage returns an error that wraps kind and replaces its text.
func WithMessage(kind error, message string) error { return &messageError{kind, message} }

type messageError struct {
	kind    error
	message string
}

func (e *messageError) Error() string { return e.message }

func (e *messageError) Unwrap() error { return e.kind }
