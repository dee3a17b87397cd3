package dispatch

import (
	"errors"
	"fmt"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/plugins"
)

// Unresolved turns an error of [state.View.Resolve] into that of a call. It wraps [plugins.ErrNotFound].
func Unresolved(f state.FunctionKey, cause error) error {
	err := fmt.Errorf("%w %s: %w", plugins.ErrNotFound, f, cause)
	if !errors.Is(cause, state.ErrNoFunction) { // it exists, so it must not be called unknown
		return plugins.WithMessage(err, fmt.Sprintf("cannot call %s: %v", f, cause))
	}
	return err
}
