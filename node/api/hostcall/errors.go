package hostcall

import (
	"errors"
	"fmt"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/publish"
	"github.com/covey-dev/covey/events/table"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// failures maps errors to the failure types that functions see.
var failures = []struct {
	err  error
	kind string
}{
	{auth.ErrDenied, frame.ErrorDenied},
	{plugins.ErrNotFound, frame.ErrorNotFound},
	{publish.ErrNoSource, frame.ErrorNotFound},
	{table.ErrNotFound, frame.ErrorNotFound},
	{bucket.ErrNotFound, frame.ErrorNotFound},
	{table.ErrConflict, frame.ErrorConflict},
	{bucket.ErrPrecondition, frame.ErrorConflict},
	{bucket.ErrConflict, frame.ErrorConflict},
	{frame.ErrTooLarge, frame.ErrorTooLarge},
	{events.ErrQuota, frame.ErrorQuota},
	{table.ErrTooLarge, frame.ErrorTooLarge},
	{bucket.ErrTooLarge, frame.ErrorTooLarge},
	{bucket.ErrPartNumber, frame.ErrorTooLarge},
	{bucket.ErrNoUpload, frame.ErrorNotFound},
	{bucket.ErrSmallPart, frame.ErrorInvalid},
	{table.ErrBadKey, frame.ErrorInvalid},
	{bucket.ErrBadKey, frame.ErrorInvalid},
	{bucket.ErrText, frame.ErrorInvalid},
	{bucket.ErrMetadata, frame.ErrorInvalid},
	{plugins.ErrJob, frame.ErrorInvalid},
	{publish.ErrKind, frame.ErrorInvalid},
	{events.ErrInvalid, frame.ErrorInvalid},
	{events.ErrOutcomeUnknown, frame.ErrorOutcomeUnknown},
}

// failure converts err to a typed failure that a function can branch on. Errors that
// wrap plugins.ErrNotStarted are safe to retry.
func failure(err error) error {
	if err == nil || errors.Is(err, plugins.ErrNotStarted) && !errors.Is(err, frame.ErrTooLarge) {
		return err
	}
	if _, typed := errors.AsType[*frame.Failure](err); typed {
		return err
	}
	for _, f := range failures {
		if errors.Is(err, f.err) {
			return problem(f.kind, "%v", err)
		}
	}
	for _, nothing := range []error{events.ErrUnavailable, events.ErrOverloaded, events.ErrDiskFull, budget.ErrExhausted} {
		if errors.Is(err, nothing) {
			return fmt.Errorf("%w: %w", plugins.ErrNotStarted, err)
		}
	}
	return err
}
