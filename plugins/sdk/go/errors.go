package covey

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/covey-dev/covey/plugins/frame"
)

// ErrNotStarted means that a host call had no effect and is safe to retry.
var ErrNotStarted = frame.ErrNotStarted

// Platform errors, for use with errors.Is.
var (
	// ErrDenied means that the function lacks a permission, which the message names.
	ErrDenied = &Error{Type: frame.ErrorDenied, Message: "access denied", Platform: true}
	// ErrNotFound means that there is no such function, source or item.
	ErrNotFound = &Error{Type: frame.ErrorNotFound, Message: "not found", Platform: true}
	// ErrConflict means that an item's revision does not match [IfRevision].
	ErrConflict = &Error{Type: frame.ErrorConflict, Message: "the item was modified concurrently", Platform: true}
	// ErrOutcomeUnknown means that the operation may or may not have taken effect.
	ErrOutcomeUnknown = &Error{Type: frame.ErrorOutcomeUnknown, Message: "the outcome is unknown", Platform: true}

	errInvalid  = &Error{Type: frame.ErrorInvalid, Platform: true}
	errTooLarge = &Error{Type: frame.ErrorTooLarge, Platform: true}
)

// Error is an error whose type is preserved across processes. A handler returns one,
// optionally wrapped, so that callers can branch on Type. [Invoke] returns one when the
// called function fails.
type Error struct {
	// Type is a short stable name such as "NotFound".
	Type string
	// Message is a human-readable description.
	Message string
	// Stack is a human-readable stack trace, if available.
	Stack string
	// Platform is true if Covey failed rather than the function. It is ignored in a
	// handler's error.
	Platform bool
	// Unhandled is true if the function panicked or threw instead of returning the
	// error.
	Unhandled bool
	// ExitCode is the status of a program that the handler ran, if that is why it failed. A job
	// reports it as its own.
	ExitCode int
}

// Errorf returns an *Error with a formatted message.
func Errorf(typ, format string, args ...any) *Error {
	return &Error{Type: typ, Message: fmt.Sprintf(format, args...)}
}

// Error returns the type and the message.
func (e *Error) Error() string { return e.Type + ": " + e.Message }

// Typed returns the type and the message. Through it, the in-memory platform passes errors between the Go packages.
func (e *Error) Typed() (errorType, message string) { return e.Type, e.Message }

// Is reports whether e and target are platform errors of the same type.
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error) //nolint:errorlint // errors.Is unwraps
	return ok && e.Platform && t.Platform && e.Type == t.Type
}

// Final marks a handler's error as one that a retry cannot fix, such as a declined card. An event or an asynchronous
// call then fails at once, with the type and the message of err. Final returns nil if err is nil.
func Final(err error) error {
	if err == nil {
		return nil
	}
	return &retryError{error: err, final: true}
}

// RetryAfter asks for the next attempt of an event or an asynchronous call after delay, instead of the usual backoff. Unless
// the trigger sets attempts, that uses no attempt, lasts at least a second, and goes on until maxAge. The longest delay is a day.
// RetryAfter returns nil if err is nil.
func RetryAfter(err error, delay time.Duration) error {
	if err == nil {
		return nil
	}
	return &retryError{error: err, delay: max(delay, time.Millisecond)}
}

// retryError says when to retry after the error that it wraps.
type retryError struct {
	error
	final bool
	delay time.Duration
}

func (e *retryError) Unwrap() error { return e.error }

// panicError wraps a recovered panic.
type panicError struct {
	value any
	stack string
}

func (e *panicError) Error() string { return fmt.Sprint("panic: ", e.value) }

// failureOf converts a handler's error to its wire form.
func failureOf(err error) *frame.Failure {
	var retry *retryError
	if !errors.As(err, &retry) {
		return describe(err)
	}
	if err == error(retry) { //nolint:errorlint // The mark adds nothing to the message.
		err = retry.error
	}
	f := describe(err)
	f.Final = retry.final
	f.RetryAfter = retry.delay
	return f
}

func describe(err error) *frame.Failure {
	var p *panicError
	var typed *Error
	switch {
	case errors.As(err, &p):
		return &frame.Failure{Kind: frame.KindUnhandled, Type: "Panic", Message: fmt.Sprint(p.value), Stack: p.stack}
	case errors.As(err, &typed):
		message := err.Error()
		if err == error(typed) { //nolint:errorlint // Only the bare error has no context to keep.
			message = typed.Message
		}
		kind := frame.KindFunction
		if typed.Unhandled {
			kind = frame.KindUnhandled
		}
		return &frame.Failure{Kind: kind, Type: typed.Type, Message: message, Stack: typed.Stack, ExitCode: typed.ExitCode}
	case errors.Is(err, context.Canceled):
		return &frame.Failure{Type: "Cancelled", Message: err.Error()}
	}
	return &frame.Failure{Type: typeName(err), Message: err.Error()}
}

// typeName returns the unqualified type name of the innermost error. The outer errors
// are usually fmt wrappers.
func typeName(err error) string {
	for inner := errors.Unwrap(err); inner != nil; inner = errors.Unwrap(err) {
		err = inner
	}
	name := fmt.Sprintf("%T", err)
	return name[strings.LastIndexByte(name, '.')+1:]
}

// errorOf converts a host call's failure to an Error.
func errorOf(f *frame.Failure) *Error {
	return &Error{
		Type: f.Type, Message: f.Message, Stack: f.Stack,
		Platform: f.Kind == frame.KindPlatform, Unhandled: f.Kind == frame.KindUnhandled,
	}
}

// failure is failureOf for the error of c's handler, which may also have blamed the request with a status.
func (c *call) failure(err error) *frame.Failure {
	const badRequest, requestTimeout, tooManyRequests, serverError = 400, 408, 429, 500
	f := failureOf(err)
	s := c.result.Status
	blames := s >= badRequest && s < serverError && s != requestTimeout && s != tooManyRequests
	f.Final = f.Final || blames && f.Kind == frame.KindFunction && f.RetryAfter == 0
	return f
}
