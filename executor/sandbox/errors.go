package sandbox

import (
	"errors"
	"fmt"
	"syscall"
)

var (
	// ErrLevel is returned by Start when Spec.MinLevel exceeds this machine's level.
	// Retrying will not help; use another node.
	ErrLevel = errors.New("sandbox level too low")

	// ErrNoUID is returned by Start when every uid in the configured range is in use.
	ErrNoUID = errors.New("no free user id for an instance")

	// ErrClosed is returned by Start after Close.
	ErrClosed = errors.New("sandbox is closed")

	// ErrUnsupported is wrapped by New's error if this machine cannot start instances.
	ErrUnsupported = errors.New("sandbox not supported on this machine")
)

// SetupError reports a failed system call during sandbox setup. The function's code has
// not run.
type SetupError struct {
	// Step names the step, such as "mount proc" or "exec".
	Step string
	// Errno is the system call's error. ENOEXEC or ENOENT at the "exec" step means that
	// the code is not an executable for this machine.
	Errno syscall.Errno
}

// Error returns the step and the cause.
func (e *SetupError) Error() string { return fmt.Sprintf("%s: %v", e.Step, e.Errno) }

// Unwrap returns the errno, so that errors.Is(err, syscall.ENOEXEC) works.
func (e *SetupError) Unwrap() error { return e.Errno }
