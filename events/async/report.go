package async

import (
	"context"
	"fmt"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
)

// A map keeps only a window of its inputs in the cluster, so its group's counts cannot tell how far it is. It reports that itself.

func reportKeyspace(app string) string { return events.Name(events.KindMap, app, "") }

// SetReport keeps what a map says about its group for a day. It returns a conflict while some nodes know no groups.
func (c *Calls) SetReport(ctx context.Context, app, group string, report []byte) error {
	if !events.HasGroups(c.cfg.View()) {
		return errdefs.New(errdefs.ErrConflict, "groups need a newer build of Covey on every node")
	}
	put := &eventspb.Put{Keyspace: reportKeyspace(app), Key: group, Value: report, TtlMs: dispatch.CancelledRetention.Milliseconds()}
	if _, err := c.cfg.Store.Commit(ctx, &eventspb.Txn{Puts: []*eventspb.Put{put}}); err != nil {
		return fmt.Errorf("store the report of %s: %w", group, err)
	}
	return nil
}

// Report returns what SetReport has kept, or nil.
func (c *Calls) Report(ctx context.Context, app, group string) ([]byte, error) {
	item, err := c.cfg.Store.Get(ctx, reportKeyspace(app), group)
	if err != nil {
		return nil, fmt.Errorf("read the report of %s: %w", group, err)
	}
	return item.GetValue(), nil
}
