package blob

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/covey-dev/covey/internal/errdefs"
)

var (
	// ErrNotFound means that the blob is not on this node (for the Serve methods) or on
	// any reachable node (for Open).
	ErrNotFound = errors.New("blob not found")

	// ErrLost means that every member has said that it has no intact replica. Retrying will not help.
	ErrLost = errors.New("blob is lost")

	// ErrBadDigest means that a string is not a valid digest.
	ErrBadDigest = errors.New("not a sha256 digest")

	// ErrMismatch means that data does not match its digest.
	ErrMismatch = errors.New("blob does not match its digest")

	// ErrNoSpace means that the disk is full or below Config.FreeMin. Nothing was
	// stored; retry once space is freed.
	ErrNoSpace = errdefs.New(errdefs.ErrDiskFull, "no space for blob")

	// ErrBusy means that too many copies are arriving. Retry later.
	ErrBusy = errdefs.New(errdefs.ErrOverloaded, "too many blobs being received")

	// ErrBadTransfer means that a transfer's offset or size is invalid.
	ErrBadTransfer = errors.New("malformed transfer")

	// ErrNotDurable means that Put could not reach enough owners. Some nodes may have
	// the blob, but it must not be referenced. Put is safe to retry.
	ErrNotDurable = errors.New("blob not durable")

	// ErrClosed means that the store is closed.
	ErrClosed = errors.New("blob store closed")
)

// NotDurableError reports how many replicas a failed Put wrote. It wraps ErrNotDurable
// and its causes.
type NotDurableError struct {
	Digest     Digest
	Have, Need int
	Causes     []error
}

// Error implements error.
func (e *NotDurableError) Error() string {
	msg := fmt.Sprintf("%v: %s is on %d of %d owners", ErrNotDurable, e.Digest, e.Have, e.Need)
	if cause := errors.Join(e.Causes...); cause != nil {
		msg += ": " + cause.Error()
	}
	return msg
}

// Unwrap returns ErrNotDurable and the causes.
func (e *NotDurableError) Unwrap() []error {
	return append([]error{ErrNotDurable}, e.Causes...)
}

// diskError wraps disk-full errors with ErrNoSpace.
func diskError(err error) error {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return fmt.Errorf("%w: %w", ErrNoSpace, err)
	}
	return err
}

// LostError means that no reachable node has an intact replica of a blob. Unless it is only
// unavailable, it matches ErrLost.
type LostError struct {
	// Path is where this node keeps the blob or, if Remote is set, where the remote store does.
	Path   string
	Remote bool
	// Unavailable means that a node which may have a replica has not responded.
	Unavailable bool
	Cause       error
}

// Error names the file and the remedy.
func (e *LostError) Error() string {
	problem := "file " + e.Path + " is missing or damaged"
	if e.Remote && errors.Is(e.Cause, ErrMismatch) {
		problem = "object " + e.Path + " is damaged in the blob store"
	} else if e.Remote {
		problem = "object " + e.Path + " is missing from the blob store"
	}
	if e.Unavailable {
		return "the data is unavailable: " + problem + ", and no reachable node has a replica; start the nodes that are down, and see `covey status`"
	}
	return "the data is lost: " + problem + ", and no node has a replica; upload it again, restore a backup, or see `covey cluster lost list`"
}

// Is reports whether target is ErrLost and the loss is certain.
func (e *LostError) Is(target error) bool { return target == ErrLost && !e.Unavailable }

// Unwrap returns the cause.
func (e *LostError) Unwrap() error { return e.Cause }

// RemoteError means that a request to the remote store failed. It is safe to retry.
type RemoteError struct{ Cause error }

// Error includes the cause, which names the fix.
func (e *RemoteError) Error() string { return "the blob store is unavailable: " + e.Cause.Error() }

// Unwrap returns the cause.
func (e *RemoteError) Unwrap() error { return e.Cause }
