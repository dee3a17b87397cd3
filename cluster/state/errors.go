package state

import (
	"errors"
	"fmt"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/errdefs"
)

var (
	// ErrNoFunction is returned by Resolve for an unknown app or function.
	ErrNoFunction = errdefs.New(errdefs.ErrNotFound, "no such function")
	// ErrNoVersion is returned by Resolve for an unknown version number.
	ErrNoVersion = errdefs.New(errdefs.ErrNotFound, "no such version")
	// ErrNoAlias is returned by Resolve for an unknown alias.
	ErrNoAlias = errdefs.New(errdefs.ErrNotFound, "no such alias")
	// ErrNoTask is returned by Resolve for a version that lacks a task which its function has.
	ErrNoTask = errdefs.New(errdefs.ErrNotFound, "that version does not have the task")
	// ErrHasTasks is wrapped by the error of [Version.CheckCallable].
	ErrHasTasks = errdefs.New(errdefs.ErrNotFound, "the function has tasks, so name one of those")
	// ErrSidelined is returned by Resolve for a version that is [View.Sidelined].
	ErrSidelined = errdefs.New(errdefs.ErrNotFound, "that version is not live, and a function with state runs only its live version; "+
		"name the function without an alias or a number, or return to the version with `covey rollback --to`")
	// ErrUndecodable is wrapped by the HaltError for a corrupt command or snapshot.
	ErrUndecodable = errors.New("undecodable")
	// ErrTooNew is wrapped by the HaltError for a command or snapshot written by a
	// newer build. Upgrade this node to fix it.
	ErrTooNew = errors.New("written by a newer build")
	// ErrBuildTooOld is the ErrTooNew of a cluster that uses a feature which this build lacks. The
	// node must not run until it is upgraded.
	ErrBuildTooOld = errdefs.New(ErrTooNew, "this build of Covey is too old")
	// ErrIndex is returned by Apply for an index that was already applied. The store is
	// unchanged and does not halt.
	ErrIndex = errors.New("index was already applied")
)

// HaltError describes where and why a store stopped applying. The node must not skip
// the entry, but keeps serving reads from its last state.
type HaltError struct {
	// Index of the entry that could not be applied; 0 for a snapshot.
	Index Index
	// Err wraps ErrUndecodable or ErrTooNew.
	Err error
}

// Error implements error.
func (e *HaltError) Error() string {
	what := fmt.Sprintf("command %d", e.Index)
	if e.Index == 0 {
		what = "snapshot"
	}
	return fmt.Sprintf("apply %s: %v", what, e.Err)
}

// Unwrap returns Err.
func (e *HaltError) Unwrap() error { return e.Err }

// RefusalError is a refusal in the form of a Go error.
type RefusalError struct {
	Code    clusterpb.RefusalCode
	Message string
}

// Error returns the user-facing message.
func (e *RefusalError) Error() string { return e.Message }

// Refused returns the refusal of a result as a *RefusalError, or nil.
func Refused(res *clusterpb.Result) error {
	if r := res.GetRefusal(); r != nil {
		return &RefusalError{Code: r.GetCode(), Message: r.GetMessage()}
	}
	return nil
}

// refuse builds a refusal. It truncates the message, because every replica stores it
// for the deduplication window.
func refuse(code clusterpb.RefusalCode, format string, args ...any) *clusterpb.Refusal {
	const maxMessage = 1024
	msg := fmt.Sprintf(format, args...)
	if len(msg) > maxMessage {
		msg = msg[:maxMessage]
	}
	return &clusterpb.Refusal{Code: code, Message: strings.ToValidUTF8(msg, "")}
}
