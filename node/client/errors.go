package client

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// Sentinels for matching an [*Error] with errors.Is. Each covers a group of codes that
// callers handle alike.
var (
	// ErrInvalid means that the request is invalid.
	ErrInvalid = errors.New("invalid request")
	// ErrNotFound means that the resource does not exist.
	ErrNotFound = errors.New("not found")
	// ErrDenied means that the token is missing, invalid or insufficient.
	ErrDenied = errors.New("denied")
	// ErrConflict means that the resource already exists or was changed concurrently.
	ErrConflict = errors.New("conflict")
	// ErrBusy means that a limit was reached. A later retry may succeed.
	ErrBusy = errors.New("no capacity")
	// ErrUnavailable means that the cluster has no quorum, or that nodes are
	// unreachable or draining.
	ErrUnavailable = errors.New("unavailable")
	// ErrTimeout means that the request timed out.
	ErrTimeout = errors.New("timeout")
	// ErrFunction means that the function failed, as opposed to the platform.
	ErrFunction = errors.New("function error")
)

// Error is an error response from the cluster.
type Error struct {
	wire.Problem
	// RetryAfter is the delay requested by the server, or 0.
	RetryAfter time.Duration
	// Address is the node that responded.
	Address string
	// NoBucket means that an object was not found because its bucket does not exist.
	NoBucket bool
}

// Error returns the code and the detail.
func (e *Error) Error() string {
	if f := e.Problem.Error; f != nil {
		text := f.Message
		if f.Type != "" { // an execution's timeout has none
			text = f.Type + ": " + text
		}
		return "function error: " + text
	}
	return fmt.Sprintf("%s: %s", e.Code, cmp.Or(e.Detail, e.Title))
}

// Is matches the sentinel of the code.
func (e *Error) Is(target error) bool { return target == sentinel(e.Code) }

// sentinel returns the sentinel for code, or nil if it has none.
func sentinel(code wire.Code) error {
	switch code {
	case wire.CodeBadRequest, wire.CodeMethod, wire.CodeTooLarge, wire.CodeTooDeep, wire.CodeAsyncOnly, wire.CodeNotImplemented, wire.CodeNoNode, wire.CodeCheckFailed, wire.CodeVulnerable:
		return ErrInvalid
	case wire.CodeNotFound:
		return ErrNotFound
	case wire.CodeUnauthenticated, wire.CodeDenied, wire.CodeTLSRequired, wire.CodeLimit:
		return ErrDenied
	case wire.CodeConflict, wire.CodePrecondition, wire.CodeNotIdempotent:
		return ErrConflict
	case wire.CodeBusy, wire.CodeOverloaded:
		return ErrBusy
	case wire.CodeDraining, wire.CodeNoQuorum, wire.CodeStartFailed, wire.CodeUnavailable:
		return ErrUnavailable
	case wire.CodeTimeout, wire.CodeRequestTimeout:
		return ErrTimeout
	case wire.CodeFunctionError:
		return ErrFunction
	default:
		return nil
	}
}

// UnknownOutcomeError means that a call was sent but its response was lost. The call
// may have run, and is safe to retry only if the function is idempotent.
type UnknownOutcomeError struct {
	RequestID string
	// Err is the error that lost the response.
	Err error
}

func (e *UnknownOutcomeError) Error() string {
	return fmt.Sprintf("outcome of request %s is unknown: %v", e.RequestID, e.Err)
}

func (e *UnknownOutcomeError) Unwrap() error { return e.Err }

// UnreachableError means that no node was reachable, so the request did not start. It
// matches [ErrUnavailable].
type UnreachableError struct {
	Addresses []string
	// Err is the error from the last attempt.
	Err error
}

func (e *UnreachableError) Error() string {
	return fmt.Sprintf("no node of %v can be reached: %v", e.Addresses, e.Err)
}

// Unwrap returns both the class and the cause.
func (e *UnreachableError) Unwrap() []error { return []error{ErrUnavailable, e.Err} }
