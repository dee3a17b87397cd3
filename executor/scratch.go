package executor

import (
	"context"
	"errors"
	"fmt"

	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/plugins"
)

// errNoScratch refuses a call because instances that cannot be evicted hold the scratch space.
var errNoScratch = plugins.WithMessage(plugins.ErrNotStarted, "no room for a scratch disk")

// launchEvicting launches the instance, and evicts idle ones while their scratch disks are in its way.
// extra is true if its version already has an instance.
func (in *instance) launchEvicting(ctx context.Context, extra bool) (*launched, error) {
	e := in.p.e
	var room evictor
	for {
		got, err := e.launch.launch(ctx, in)
		short, ok := errors.AsType[*capacity.ScratchError](err)
		if !ok {
			return got, err
		}
		if in.prewarmed {
			return nil, fmt.Errorf("%w: %s", errNoScratch, short.Reason)
		}
		coming := room.await(ctx, e, extra, evictScratch, func(other *Spec) bool {
			competes := short.Competes == nil || short.Competes(other.App)
			return competes && other.Scratch > 0
		})
		if !coming {
			e.warnings.note("scratch "+in.spec.App, errdefs.WithRemedy(
				fmt.Errorf("an instance of %v found no room for its scratch disk", in.p.key), short.Reason))
			return nil, fmt.Errorf("%w: %s", errNoScratch, short.Reason)
		}
	}
}
