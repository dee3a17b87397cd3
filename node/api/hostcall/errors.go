package hostcall

import (
	"errors"
	"fmt"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// failures maps errors to the failure types that functions see. The first match wins, and
// no type means that nothing happened and a retry is safe.
var failures = []struct {
	err  error
	kind string
}{
	{errdefs.ErrOutcomeUnknown, frame.ErrorOutcomeUnknown},
	{auth.ErrDenied, frame.ErrorDenied},
	{auth.ErrStale, ""},
	{errdefs.ErrNoLeader, ""},
	{plugins.ErrNotFound, frame.ErrorNotFound},
	{errdefs.ErrNotFound, frame.ErrorNotFound},
	{errdefs.ErrConflict, frame.ErrorConflict},
	{events.ErrQuota, frame.ErrorQuota},
	{frame.ErrTooLarge, frame.ErrorTooLarge},
	{errdefs.ErrTooLarge, frame.ErrorTooLarge},
	{plugins.ErrJob, frame.ErrorInvalid},
	{errdefs.ErrInvalid, frame.ErrorInvalid},
	{errdefs.ErrOverloaded, ""},
	{errdefs.ErrDiskFull, ""},
	{budget.ErrExhausted, ""},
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
	if invalid, ok := errors.AsType[*attribute.Error](err); ok {
		return problem(frame.ErrorInvalid, "%s", invalid.Message)
	}
	for _, f := range failures {
		switch {
		case !errors.Is(err, f.err):
		case f.kind == "":
			return fmt.Errorf("%w: %w", plugins.ErrNotStarted, err)
		default:
			return problem(f.kind, "%v", err)
		}
	}
	return err
}
