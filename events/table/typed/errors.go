package typed

import (
	"errors"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/internal/errdefs"
)

// A request that DynamoDB would call invalid gets an *attribute.Error. The others are:
var (
	// ErrNoTable means that the table has been deleted.
	ErrNoTable = events.ErrDeleted
	// ErrContended means that other writers won every attempt. Nothing changed, so retry after a moment.
	ErrContended = errdefs.New(errdefs.ErrOverloaded, "other requests keep changing the item; retry, or spread the writes over more items")
	// ErrCanceled means that nothing was written, because a [Result] has an error.
	ErrCanceled = errors.New("the transaction was canceled")
	// ErrCondition is the error of a [Result] whose condition is false.
	ErrCondition = errors.New("the condition is false")
	// ErrChanged means that a scan can no longer show its [Moment]. A new scan may succeed.
	ErrChanged = errdefs.New(errdefs.ErrConflict, "an item was changed or deleted before the export had read it, so the export would not show one moment")
	// ErrTokenReused means that another transaction has had the same token within ten minutes.
	ErrTokenReused = errdefs.New(errdefs.ErrConflict, "the client token was used for a different transaction")
)

// errConflict ends an attempt whose reads are outdated.
var errConflict = errors.New("the items or the layout have changed")
