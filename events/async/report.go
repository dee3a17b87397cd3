package async

import (
	"context"
	"fmt"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
)

// A map keeps only a window of its inputs in the cluster, so its group's counts cannot tell how far it is. It reports that itself.

func reportKeyspace(app string) string { return events.Name(events.KindMap, app, "") }

// failuresKeyspace holds the lists of failed inputs. They are apart from the reports, because the cluster's status reads all of those.
func failuresKeyspace(app string) string { return events.Name(events.KindMap, app, "failures") }

// SetReport keeps what a map says about its group for a day. failures is nil if no input has failed.
func (c *Calls) SetReport(ctx context.Context, app, group string, report, failures []byte) error {
	ttlMs := dispatch.MaxRetention.Milliseconds()
	txn := &eventspb.Txn{Puts: []*eventspb.Put{{Keyspace: reportKeyspace(app), Key: group, Value: report, TtlMs: ttlMs}}}
	if failures != nil {
		txn.Puts = append(txn.Puts, &eventspb.Put{Keyspace: failuresKeyspace(app), Key: group, Value: failures, TtlMs: ttlMs})
	} else {
		txn.Deletes = []*eventspb.Delete{{Keyspace: failuresKeyspace(app), Key: group}} // a resumed run may have had some
	}
	if _, err := c.cfg.Store.Commit(ctx, txn); err != nil {
		return fmt.Errorf("store the report of %s: %w", group, err)
	}
	return nil
}

// Report returns what SetReport has kept. Each part is empty if there is none.
func (c *Calls) Report(ctx context.Context, app, group string) (report, failures []byte, _ error) {
	items, err := c.cfg.Store.GetMany(ctx, []*eventspb.ItemName{{Keyspace: reportKeyspace(app), Key: group}, {Keyspace: failuresKeyspace(app), Key: group}})
	if err != nil {
		return nil, nil, fmt.Errorf("read the report of %s: %w", group, err)
	}
	return items[0].GetValue(), items[1].GetValue(), nil // both fit in one response
}
