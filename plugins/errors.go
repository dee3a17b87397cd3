package plugins

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/covey-dev/covey/plugins/frame"
)

var (
	// ErrNotStarted means that a call did not start and is safe to retry: the instance
	// refused it, died before READY, or never received all of it.
	ErrNotStarted = frame.ErrNotStarted

	// ErrClosed means that the Conn's owner closed it.
	ErrClosed = frame.ErrClosed
)

// RefusedError means that the instance refused the call. It wraps [ErrNotStarted].
type RefusedError = frame.Refusal

// FunctionError is an error that the function returned, or a panic.
type FunctionError struct {
	// Type is a short stable name, chosen by the function or derived from the Go type of its error.
	Type, Message string
	// Stack is set for a panic.
	Stack string
	// Unhandled is true for a panic and false for a returned error.
	Unhandled bool
	// ExitCode is not 0 if a process exited: its status, or 128 plus the signal that killed it.
	ExitCode int
	// Final and RetryAfter are as in [frame.Failure].
	Final      bool
	RetryAfter time.Duration
}

// FunctionErrorOf converts a failure from its wire form.
func FunctionErrorOf(f *frame.Failure) *FunctionError {
	return &FunctionError{Type: f.Type, Message: f.Message, Stack: f.Stack, Unhandled: f.Kind != frame.KindFunction, ExitCode: f.ExitCode, Final: f.Final, RetryAfter: f.RetryAfter}
}

// reported returns an error that an instance has described. That cannot have the types for which a node repeats a
// call without counting an attempt, even if it passes on the error of another function.
func reported(e *FunctionError) *FunctionError {
	if e.Type == TypeCrowded || e.Type == TypeMemoryPressure {
		e.Type = strings.TrimPrefix(e.Type, "Runtime.")
	}
	return e
}

// Failure is the inverse of [FunctionErrorOf].
func (e *FunctionError) Failure() *frame.Failure {
	kind := frame.KindFunction
	if e.Unhandled {
		kind = frame.KindUnhandled
	}
	return &frame.Failure{Kind: kind, Type: e.Type, Message: e.Message, Stack: e.Stack, ExitCode: e.ExitCode, Final: e.Final, RetryAfter: e.RetryAfter}
}

// Error returns the type and the message.
func (e *FunctionError) Error() string { return "function: " + e.Type + ": " + e.Message }

// Canceled reports whether the handler only passed on the error with which its language signals a
// cancellation or a disconnect. It is false for a nil error.
func (e *FunctionError) Canceled() bool {
	return e != nil && (e.Type == "Cancelled" || e.Type == "AbortError")
}

// Crashed reports whether the handler has panicked or lost its process. An exception is no crash, because that is how
// most languages return an error, and neither is a program's own exit status. It is false for a nil error.
func (e *FunctionError) Crashed() bool {
	if e == nil {
		return false
	}
	faults := []syscall.Signal{syscall.SIGILL, syscall.SIGABRT, syscall.SIGBUS, syscall.SIGFPE, syscall.SIGKILL, syscall.SIGSEGV}
	if slices.Contains(faults, syscall.Signal(e.ExitCode-128)) { // as a shell reports it
		return true
	}
	family, _, _ := strings.Cut(e.Type, ".")
	return slices.Contains([]string{"Runtime", "Sandbox", "Panic", "Signal", "Trap", "NoAnswer"}, family)
}

// ResponseTooLarge returns the failure of a call whose response exceeds the node's limit.
func ResponseTooLarge(limit int64) *FunctionError {
	return &FunctionError{Type: frame.ErrorResponseTooLarge, Message: frame.ExceedsLimit(limit)}
}

// TooLarge reports whether the response exceeded a limit, so that a retry would not help. It is false for a nil error.
func (e *FunctionError) TooLarge() bool { return e != nil && e.Type == frame.ErrorResponseTooLarge }

// Finished reports whether the handler has done its work, and only its result is unusable. It is false for a nil error.
func (e *FunctionError) Finished() bool {
	const inLambda = "Runtime.MarshalError"
	return e != nil && slices.Contains([]string{frame.ErrorResponseTooLarge, frame.ErrorBadResult, inLambda}, e.Type)
}

// InitError means that the instance failed to initialise, so no call started.
type InitError struct {
	Type, Message, Stack string
}

// Error returns the type and the message.
func (e *InitError) Error() string { return "initialise instance: " + e.Type + ": " + e.Message }

// Unwrap returns [ErrNotStarted].
func (e *InitError) Unwrap() error { return ErrNotStarted }

// ExitError means that the connection closed because the process exited or was killed.
// The call's outcome is unknown unless the error wraps ErrNotStarted.
type ExitError struct {
	// Cause is the underlying error.
	Cause error
}

// Error describes the cause.
func (e *ExitError) Error() string { return "instance ended: " + e.Cause.Error() }

// Unwrap returns the cause.
func (e *ExitError) Unwrap() error { return e.Cause }

// WorkerExitError means that the worker process of a call exited. The instance lives on, and the
// call's outcome is unknown.
type WorkerExitError struct {
	// Code is the exit status, unless Signal is not zero.
	Code   int
	Signal syscall.Signal
}

// Error describes the exit.
func (e *WorkerExitError) Error() string {
	if e.Signal != 0 {
		return "worker was killed by signal: " + e.Signal.String()
	}
	return fmt.Sprintf("worker exited with code %d", e.Code)
}

// TypeMemoryPressure is the Type of the FunctionError of a call whose instance was killed because
// its node ran short of memory.
const TypeMemoryPressure = "Runtime.MemoryPressure"

// TypeOutOfMemory is the Type of the FunctionError of a call that has returned a result, although
// one of its processes was killed at the instance's memory limit.
const TypeOutOfMemory = "Runtime.OutOfMemory"

// TypeCrowded is the Type of the FunctionError of an event that timed out or ran out of memory because
// its node ran too many at once.
const TypeCrowded = "Runtime.Crowded"

// replyError and callError convert an instance's failures to this package's errors.
// failure converts in the other direction, for host calls.

// replyError parses a RESULT into result and returns nil. It converts any other reply
// to an error.
func replyError(a *frame.Reply, result *frame.Result) error {
	switch a.Type {
	case frame.ResultReply:
		if err := result.Parse(a.Head); err != nil {
			return fmt.Errorf("read result: %w", err)
		}
		return nil
	case frame.RefusedReply:
		refusal := new(RefusedError)
		if err := refusal.Parse(a.Body); err != nil {
			// A malformed refusal still means that the call did not start.
			return fmt.Errorf("%w: read refusal: %w", ErrNotStarted, err)
		}
		return refusal
	case frame.ErrorReply:
		var f frame.Failure
		if err := f.Parse(a.Body); err != nil {
			return fmt.Errorf("read error: %w", err)
		}
		return reported(FunctionErrorOf(&f))
	}
	return fmt.Errorf("%w: unexpected %s in reply to a call", frame.ErrProtocol, a.Type)
}

// callError classifies the error of a call that got no reply.
func (c *Conn) callError(ctx context.Context, err error) error {
	switch {
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded), errors.Is(err, frame.ErrTooLarge):
		return err
	case c.closed.Load():
		return err
	case !c.started(ctx):
		return c.beforeReady(err)
	case errors.Is(err, ErrNotStarted):
		return &ExitError{Cause: fmt.Errorf("%w: %w", ErrNotStarted, withoutClosed(err))}
	}
	return &ExitError{Cause: withoutClosed(err)}
}

// CanceledError means that a call's context was done before the reply arrived. Its
// Settled method signals when the instance has finished the call.
type CanceledError = frame.CanceledError

// failure converts a host call's error to its wire form.
func failure(err error) *frame.Failure {
	var function *FunctionError
	var f *frame.Failure
	switch {
	case errors.As(err, &f):
		return f
	case errors.As(err, &function):
		return function.Failure()
	}
	return &frame.Failure{Kind: frame.KindPlatform, Type: "HostCallFailed", Message: err.Error()}
}

// replyStream implements Result.Stream. It converts errors and releases the bulk
// connection.
type replyStream struct {
	io.ReadCloser
	conn     *Conn
	bulkConn *frame.Session // nil on the main connection
}

// Read reports a failure as a *FunctionError, an *ExitError or the context's error.
func (s *replyStream) Read(p []byte) (int, error) {
	n, err := s.ReadCloser.Read(p)
	if err == nil || errors.Is(err, io.EOF) {
		return n, err
	}
	var f *frame.Failure
	switch {
	case errors.As(err, &f):
		return n, reported(FunctionErrorOf(f))
	case errors.Is(err, frame.ErrClosed) && !s.conn.closed.Load():
		return n, &ExitError{Cause: withoutClosed(err)}
	}
	return n, fmt.Errorf("read stream: %w", err)
}

// Settled returns a channel that is closed when the instance finishes an abandoned
// stream. It returns nil if the stream was not abandoned.
func (s *replyStream) Settled() <-chan struct{} {
	if inner, ok := s.ReadCloser.(interface{ Settled() <-chan struct{} }); ok {
		return inner.Settled()
	}
	return nil
}

// Close abandons the rest of the stream.
func (s *replyStream) Close() error {
	err := s.ReadCloser.Close()
	if s.bulkConn != nil {
		s.conn.bulkPool.Put(s.bulkConn)
		s.bulkConn = nil
	}
	return err
}

// streamed builds the Result for a streamed reply.
func (c *Conn) streamed(answer frame.Reply, bulkConn *frame.Session) (*Result, error) {
	reply := &Result{reply: answer, Stream: &replyStream{ReadCloser: answer.Stream, conn: c, bulkConn: bulkConn}}
	if err := reply.Parse(answer.Head); err != nil {
		_ = reply.Stream.Close()
		answer.Release()
		return nil, fmt.Errorf("read result: %w", err)
	}
	return reply, nil
}
