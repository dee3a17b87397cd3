package peer

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/scheduler"
)

var (
	// ErrNotStarted is wrapped by every error that guarantees the call did not start.
	// Such a call is always safe to retry.
	ErrNotStarted = plugins.ErrNotStarted

	// ErrUnreachable means that the link to the node is down. Nothing was sent.
	ErrUnreachable = fmt.Errorf("node is unreachable: %w", ErrNotStarted)

	// ErrBroken means that the link failed during the call.
	ErrBroken = plugins.ErrLinkBroken

	// ErrBusy means that either side has reached its limit of calls in flight.
	ErrBusy = fmt.Errorf("too many calls on the link: %w", ErrNotStarted)

	// ErrDraining means that the peer accepts no new calls. Try another node.
	ErrDraining = fmt.Errorf("node is draining: %w", ErrNotStarted)

	// ErrTooLarge means that a body exceeds Config.BodyMax, or the other node's limit. Callers treat it as they do a local refusal.
	ErrTooLarge = frame.ErrTooLarge

	// ErrClosed means that this node has closed the link.
	ErrClosed = fmt.Errorf("peer link is closed: %w", ErrNotStarted)
)

// RefusedError is a refusal that has no more specific error. The call did not start.
type RefusedError struct {
	// Code is a short, stable identifier.
	Code, Message string
	// RetryAfter is the delay that the peer suggests, or zero.
	RetryAfter time.Duration
}

// Error returns the code and the message.
func (e *RefusedError) Error() string { return "refused (" + e.Code + "): " + e.Message }

// Unwrap returns ErrNotStarted.
func (e *RefusedError) Unwrap() error { return ErrNotStarted }

// RemoteError is a failure on the peer after the call may have started, so its outcome
// is unknown.
type RemoteError struct {
	// Code is a short, stable identifier.
	Code, Message string
}

// Error returns the code and the message.
func (e *RemoteError) Error() string { return "other node (" + e.Code + "): " + e.Message }

// The wire codes of errors. Their meanings never change.
const (
	codeQueueFull      = "queue_full"
	codeNoCapacity     = "no_capacity"
	codePreparing      = "preparing"
	codeMaxConcurrency = "max_concurrency"
	codeDraining       = frame.RefusedDraining
	codeNotRunning     = "not_running"
	codeCrowded        = "crowded"
	codeStart          = "start_failed"
	codeCrashLoop      = "crash_loop"
	codeNotStarted     = "not_started"
	codeLostInput      = "lost_input"
	codeTimeout        = "timeout"
	codeExit           = "exit"
	codeCancelled      = "cancelled"
	codeInterrupted    = "interrupted"
	codeInternal       = "internal"
	// codeTrailer is not an error. It ends a stream successfully, with HTTP trailers.
	codeTrailer = "trailer"
)

// The keys of an error's details.
const (
	detailLog      = "log"
	detailUntil    = "until_ms"
	detailFailures = "failures"
	detailVersion  = "version"
	detailType     = "type"
)

// logMax keeps an error within the size limit of a frame header.
const logMax = 16 << 10

// refusals pairs the sentinels that need no details with their codes.
var refusals = [...]struct {
	err  error
	code string
}{
	{executor.ErrQueueFull, codeQueueFull},
	{executor.ErrNoCapacity, codeNoCapacity},
	{executor.ErrPreparing, codePreparing},
	{executor.ErrMaxConcurrency, codeMaxConcurrency},
	{executor.ErrDraining, codeDraining},
	{executor.ErrClosed, codeNotRunning},
	{ErrDraining, codeDraining},
	{scheduler.ErrOverloaded, codeCrowded},
	{blob.ErrLost, codeLostInput},
}

// wireError is an encoded error. Exactly one of refusal and failure is set.
type wireError struct {
	refusal *frame.Refusal
	failure *frame.Failure
	details frame.Attributes
}

// encodeError encodes a handler's error as a refusal if the call did not start, and as
// a failure otherwise.
func encodeError(err error) wireError {
	if fe, ok := errors.AsType[*plugins.FunctionError](err); ok {
		return wireError{failure: fe.Failure()}
	}
	if loop, ok := errors.AsType[*executor.CrashLoopError](err); ok {
		return wireError{
			refusal: &frame.Refusal{Code: codeCrashLoop, Message: loop.Reason, RetryAfter: max(time.Until(loop.Until), 0)},
			details: frame.Attributes{
				{Name: detailVersion, Value: loop.Key.String()},
				{Name: detailType, Value: loop.Type},
				{Name: detailUntil, Value: strconv.FormatInt(loop.Until.UnixMilli(), 10)},
				{Name: detailFailures, Value: strconv.Itoa(loop.Failures)},
			},
		}
	}
	if start, ok := errors.AsType[*executor.StartError](err); ok {
		return wireError{
			refusal: &frame.Refusal{Code: codeStart, Message: start.Reason},
			details: frame.Attributes{
				{Name: detailVersion, Value: start.Key.String()},
				{Name: detailType, Value: start.Type},
				{Name: detailLog, Value: start.Log[max(0, len(start.Log)-logMax):]},
			},
		}
	}
	for _, r := range refusals {
		if errors.Is(err, r.err) {
			return wireError{refusal: &frame.Refusal{Code: r.code, Message: err.Error()}}
		}
	}
	if refused, ok := errors.AsType[*RefusedError](err); ok {
		return wireError{refusal: &frame.Refusal{Code: refused.Code, Message: refused.Message, RetryAfter: refused.RetryAfter}}
	}
	if errors.Is(err, ErrNotStarted) && errors.Is(err, ErrTooLarge) {
		return wireError{refusal: &frame.Refusal{Code: frame.RefusedTooLarge, Message: err.Error()}}
	}
	if errors.Is(err, ErrNotStarted) {
		return wireError{refusal: &frame.Refusal{Code: codeNotStarted, Message: err.Error()}}
	}
	return wireError{failure: &frame.Failure{Kind: frame.KindPlatform, Type: failureCode(err), Message: err.Error()}}
}

// failureCode returns the code of a failure with an unknown outcome. It preserves the
// code of a RemoteError.
func failureCode(err error) string {
	if remote, ok := errors.AsType[*RemoteError](err); ok {
		return remote.Code
	}
	if _, ok := errors.AsType[*plugins.ExitError](err); ok {
		return codeExit
	}
	switch {
	case errors.Is(err, plugins.ErrInterrupted):
		return codeInterrupted
	case errors.Is(err, plugins.ErrTimeout), errors.Is(err, context.DeadlineExceeded):
		return codeTimeout
	case errors.Is(err, context.Canceled):
		return codeCancelled
	}
	return codeInternal
}

// decodeRefusal is the inverse of encodeError for refusals. It also decodes those of
// the peer's frame session. Its errors wrap ErrNotStarted.
func decodeRefusal(r *frame.Refusal, details frame.Attributes) error {
	switch r.Code {
	case codeDraining:
		return ErrDraining
	case frame.RefusedBusy:
		return ErrBusy
	case frame.RefusedTooLarge:
		return fmt.Errorf("%w: %s: %w", ErrTooLarge, r.Message, ErrNotStarted)
	case codeStart:
		return &executor.StartError{
			Key: parseKey(details.Get(detailVersion)), Type: details.Get(detailType), Reason: r.Message, Log: details.Get(detailLog),
			Err: &RefusedError{Code: r.Code, Message: r.Message},
		}
	case codeCrashLoop:
		until, _ := strconv.ParseInt(details.Get(detailUntil), 10, 64)
		failures, _ := strconv.Atoi(details.Get(detailFailures))
		return &executor.CrashLoopError{
			Key: parseKey(details.Get(detailVersion)), Type: details.Get(detailType), Until: time.UnixMilli(until), Failures: failures, Reason: r.Message,
		}
	}
	for _, known := range refusals {
		if r.Code == known.code {
			return plugins.WithMessage(errors.Join(known.err, ErrNotStarted), r.Message)
		}
	}
	return &RefusedError{Code: r.Code, Message: r.Message, RetryAfter: r.RetryAfter}
}

// decodeFailure is the inverse of encodeError for failures.
func decodeFailure(f *frame.Failure) error {
	switch f.Kind {
	case frame.KindFunction, frame.KindUnhandled:
		return plugins.FunctionErrorOf(f)
	}
	remote := &RemoteError{Code: f.Type, Message: f.Message}
	switch f.Type {
	case frame.ErrorResponseTooLarge: // from either end of the link
		return plugins.FunctionErrorOf(f)
	case codeTimeout:
		return plugins.WithMessage(errors.Join(plugins.ErrTimeout, remote), f.Message)
	case codeInterrupted:
		return plugins.WithMessage(errors.Join(plugins.ErrInterrupted, remote), f.Message)
	case codeExit:
		return &plugins.ExitError{Cause: remote}
	case codeCancelled:
		return fmt.Errorf("%w: %w", context.Canceled, remote)
	}
	return remote
}

// transportError translates an error of the local session, which has already decided
// from the bytes sent whether it wraps ErrNotStarted.
func transportError(err error) error {
	if errors.Is(err, frame.ErrClosed) {
		return fmt.Errorf("%w: %w", ErrBroken, err)
	}
	return err
}

// parseKey is the inverse of executor.Key.String. It returns the zero Key for invalid
// input.
func parseKey(text string) executor.Key {
	key, err := state.ParseVersionKey(text)
	if err != nil {
		return executor.Key{}
	}
	return executor.Key{App: string(key.App), Function: string(key.Function), Version: uint64(key.Number)}
}
