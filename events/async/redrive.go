package async

import (
	"context"
	"fmt"

	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
)

// RedriveAll gives the failed calls that a selector matches new attempts, if their dead letters still exist.
// It returns how many it has redriven, also with an error.
func (c *Calls) RedriveAll(ctx context.Context, app string, sel Selector) (n int, _ error) {
	if err := c.checkSelector(ctx, app, &sel, "redrive", dispatch.StatusFailed); err != nil {
		return 0, err
	}
	queues, err := c.allQueuesOf(ctx, app, sel.name())
	if err != nil {
		return 0, err
	}
	err = c.eachPage(ctx, app, queues, &sel, true, func(calls []*Status) error {
		redrive := new(eventspb.Redrive)
		for _, s := range calls {
			if sel.matches(s) {
				redrive.Queue = s.stored.GetQueue()
				redrive.Seqs = append(redrive.Seqs, s.stored.GetSeq())
			}
		}
		if len(redrive.GetSeqs()) == 0 {
			return nil
		}
		out, err := c.cfg.Store.Commit(ctx, &eventspb.Txn{Redrives: []*eventspb.Redrive{redrive}})
		n += int(out.GetMoved())
		return err
	})
	if err != nil {
		return n, fmt.Errorf("redrive calls, after %d of them: %w", n, err)
	}
	return n, nil
}
