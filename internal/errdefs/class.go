// Package errdefs lets an error carry as data what its receivers act on, so that no code
// has to parse a message.
//
// An error wraps its class where it arises, and keeps it on its way up. Callers decide whether
// to retry with errors.Is, and each API maps the classes to its own statuses once.
//
// Package plugins imports nothing from here, so the errors of a call are not classified this way.
package errdefs

import "errors"

// After these errors nothing has changed, and the same request would fail again.
var (
	// ErrInvalid means that the request is malformed.
	ErrInvalid = errors.New("invalid request")
	// ErrNotFound means that the request names something that does not exist.
	ErrNotFound = errors.New("not found")
	// ErrConflict means that the current state does not allow the request.
	ErrConflict = errors.New("conflict")
	// ErrTooLarge means that something exceeds a size limit.
	ErrTooLarge = errors.New("too large")
	// ErrDiskFull means that a disk is full or below its watermark. Free some space first.
	ErrDiskFull = errors.New("out of disk space")
)

// After these errors nothing has changed, and a retry may succeed.
var (
	// ErrOverloaded means that too many requests are in flight. Retry after a moment.
	ErrOverloaded = errors.New("overloaded")
	// ErrNoLeader means that no leader accepted the request in time.
	ErrNoLeader = errors.New("no leader")
)

// After these errors the request may have taken effect.
var (
	// ErrNoQuorum means that too few voters are reachable. If the error also wraps
	// ErrNoLeader, nothing has changed.
	ErrNoQuorum = errors.New("the cluster has no quorum")
	// ErrOutcomeUnknown means that a write was in flight and may still be applied. Check the
	// state, or retry with the same ID. It overrides any other class that the error wraps,
	// because that describes only the last attempt.
	ErrOutcomeUnknown = errors.New("the outcome is unknown")
)

// New returns an error that wraps class, which may be any error, and whose text is exactly message.
func New(class error, message string) error { return &classified{class, message} }

type classified struct {
	class   error
	message string
}

func (e *classified) Error() string { return e.message }

func (e *classified) Unwrap() error { return e.class }
