package durable

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/covey-dev/covey/events/durable/durablepb"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/plugins"
)

var (
	// ErrNotFound means that an execution does not exist, or that its retention has passed.
	ErrNotFound = errdefs.New(errdefs.ErrNotFound, "no such execution")
	// ErrNameTaken means that a synchronous call has the name of an execution with other input.
	ErrNameTaken = errdefs.New(errdefs.ErrConflict, "an execution with this name was started with other input")
	// ErrToken means that the invocation must end. AWS's Python SDK recognizes the first three words, so
	// nothing may precede them.
	ErrToken = errdefs.New(errdefs.ErrInvalid, "Invalid checkpoint token: another invocation has taken over, or the execution has ended")
	// ErrCallbackClosed means that nothing waits for a callback any longer.
	ErrCallbackClosed = errdefs.New(errdefs.ErrConflict, "the callback has been answered or has timed out, or its execution has ended")
	// ErrInUse means that a version cannot be deleted yet.
	ErrInUse = errdefs.New(errdefs.ErrConflict, "the version has open executions")
	// ErrConstraint is wrapped by the error for a value with the wrong length, range or characters.
	ErrConstraint = errdefs.New(errdefs.ErrInvalid, "validation error")

	// errSuperseded means that a later lease has taken the execution over.
	errSuperseded = errors.New("another node has taken the execution over")
)

func invalid(format string, args ...any) error {
	return errdefs.New(errdefs.ErrInvalid, fmt.Sprintf(format, args...))
}

func conflict(format string, args ...any) error {
	return errdefs.New(errdefs.ErrConflict, fmt.Sprintf(format, args...))
}

// Failure is Lambda's error object: why an operation or an execution has failed.
type Failure struct {
	Message string   `json:"ErrorMessage,omitempty"`
	Type    string   `json:"ErrorType,omitempty"`
	Data    string   `json:"ErrorData,omitempty"`
	Stack   []string `json:"StackTrace,omitempty"`
}

// String returns the type and the message. f may be nil.
func (f *Failure) String() string {
	if f == nil {
		return ""
	}
	return strings.Trim(f.Type+": "+f.Message, ": ")
}

// payload returns the stored form of f, which may be nil.
func (f *Failure) payload() *durablepb.Payload {
	if f == nil {
		return nil
	}
	data, _ := json.Marshal(f) // strings always encode
	return inline(data)
}

// failureOf describes a call that failed, in a bounded size.
func failureOf(err error) *Failure {
	f := &Failure{Type: "Sandbox.Failure", Message: err.Error()}
	if e, ok := errors.AsType[*plugins.FunctionError](err); ok {
		f.Type, f.Message = e.Type, e.Message
		if e.Stack != "" {
			f.Stack = strings.Split(strings.TrimRight(fmt.Sprintf("%.8000s", e.Stack), "\n"), "\n")
		}
	} else if errors.Is(err, plugins.ErrTimeout) {
		f.Type = "Sandbox.Timedout"
	}
	f.Type = fmt.Sprintf("%.200s", f.Type)
	f.Message = fmt.Sprintf("%.8000s", f.Message)
	return f
}
