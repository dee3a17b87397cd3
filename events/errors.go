package events

import (
	"errors"
	"fmt"

	"github.com/covey-dev/covey/events/eventspb"
)

var (
	// ErrUnavailable means that no leader of the events group could be reached in time.
	// Nothing changed, so it is safe to retry.
	ErrUnavailable = errors.New("the event broker has no leader")
	// ErrOutcomeUnknown means that the response was lost and the change may have been
	// applied. Conditional writes and appends with a Dedup key are safe to retry.
	ErrOutcomeUnknown = errors.New("the outcome is unknown")
	// ErrOverloaded means that too many writes are pending. Nothing changed; retry
	// after a short delay.
	ErrOverloaded = errors.New("the event broker is overloaded")
	// ErrDiskFull means that there is no space for new events. Stored events are still
	// delivered.
	ErrDiskFull = errors.New("the event broker's disk is full")
	// ErrLeaseLost means that the message has already been settled or redelivered.
	ErrLeaseLost = errors.New("the lease is no longer valid")
	// ErrCancelled is the cancellation cause of a task whose message was cancelled.
	ErrCancelled = errors.New("the message was cancelled")
	// ErrNotFound means that there is no such message.
	ErrNotFound = errors.New("no such message")
	// ErrInvalid is wrapped by the error for a malformed transaction.
	ErrInvalid = errors.New("invalid transaction")
)

// ConditionError reports which condition of a transaction failed.
type ConditionError struct {
	// Index is the condition's index in the transaction.
	Index int
	// Item is the current item, or nil if there is none. Values over 1 KiB are omitted.
	Item *eventspb.Item
}

// Error names the condition.
func (e *ConditionError) Error() string {
	if e.Item == nil {
		return fmt.Sprintf("condition %d failed: the item does not exist", e.Index)
	}
	return fmt.Sprintf("condition %d failed: item %q has revision %d", e.Index, e.Item.GetKey(), e.Item.GetRevision())
}
