package async

import (
	"cmp"
	"context"
	"fmt"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
)

// Resolve returns the version for a series of calls, which is the one that gets most of the qualifier's calls now.
// It returns plugins.ErrNotFound if the version does not exist.
func (c *Calls) Resolve(ctx context.Context, f state.FunctionKey, qualifier string) (*state.Version, error) {
	view, err := c.cfg.Fresh(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the versions of %s: %w", f, err)
	}
	if rule := c.cfg.Rules(events.Name(events.KindAsync, string(f.App), string(f.Name))); rule != nil {
		qualifier = cmp.Or(qualifier, rule.Qualifier)
	}
	const median = 0.5
	v, err := view.Resolve(f.App, f.Name, qualifier, median)
	if err == nil {
		err = v.CheckCallable()
	}
	if err != nil {
		return nil, dispatch.Unresolved(f, err)
	}
	return v, nil
}
