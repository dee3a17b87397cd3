package caller

import (
	"errors"
	"fmt"

	"github.com/covey-dev/covey/node/client"
)

// Match these with errors.Is.
var (
	// ErrUnknownOutcome means that the answer was lost or ctx ended first, so the call may have run or been stored.
	// Repeat it only if that is harmless, for example with the same [WithDedup]. For Submit, see [UnconfirmedError].
	ErrUnknownOutcome = errors.New("no answer")
	// ErrFailed means that a submitted call has failed for good. If its function returned an error, that is an [*Error] too.
	ErrFailed = errors.New("the call has failed")
	// ErrCancelled means that a submitted call has been cancelled or replaced.
	ErrCancelled = errors.New("the call was cancelled")
	// ErrTimeout means that the function has reached its own timeout during Invoke.
	ErrTimeout = client.ErrTimeout
	// ErrBusy means that a limit refused the call. Try again later.
	ErrBusy = client.ErrBusy
	// ErrUnavailable means that no node could serve the request. Try again later.
	ErrUnavailable = client.ErrUnavailable
	// ErrNotFound means that there is no such function, call, source, item or object. Covey keeps a result for a day.
	ErrNotFound = client.ErrNotFound
	// ErrInvalid means that the cluster refuses the request as it is, such as for an option beyond its limit.
	ErrInvalid = client.ErrInvalid
	// ErrConflict means that an item's revision does not match [IfRevision].
	ErrConflict = client.ErrConflict
	// ErrDenied means that the token is invalid, or does not allow the request.
	ErrDenied = client.ErrDenied
)

var (
	errNoID    = errors.New("the ID is empty; a durable function has an execution instead, see `covey execution`")
	errNoKey   = fmt.Errorf("%w: the key is empty", ErrInvalid)
	errRetryID = fmt.Errorf("%w: WithRetryID takes the ID of an UnconfirmedError, and applies only to Submit", ErrInvalid)
	errOfCalls = fmt.Errorf("%w: WithUnique and WithAfter apply to a call, and not to a message", ErrInvalid)
	errDelay   = fmt.Errorf("%w: only a queue delays its messages", ErrInvalid)
)

// UnconfirmedError is the [ErrUnknownOutcome] of Submit: the call may have been stored.
type UnconfirmedError struct {
	// RetryID makes a repetition safe; see [WithRetryID].
	RetryID string
	Err     error
}

// Error returns the ID and the cause.
func (e *UnconfirmedError) Error() string {
	return fmt.Sprintf("the call may have been stored; to repeat it safely, submit it with WithRetryID(%q): %v", e.RetryID, e.Err)
}

// Unwrap returns both [ErrUnknownOutcome] and the cause.
func (e *UnconfirmedError) Unwrap() []error { return []error{ErrUnknownOutcome, e.Err} }

// Error is an error that a function has returned. Type is what it passed to covey.Errorf, or such as "HTTP404" for an error status.
type Error struct{ Type, Message string }

// Error returns the type and the message.
func (e *Error) Error() string {
	if e.Type == "" {
		return e.Message
	}
	return e.Type + ": " + e.Message
}
