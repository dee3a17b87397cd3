package async

import (
	"context"
	"encoding/json"
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/plugins/frame"
)

// progressRetention outlasts the longest backoff, and the result of a call that ends within a day of its report.
const progressRetention = 48 * time.Hour

// progressKeyspace holds what an app's handlers have reported, by call ID. It is apart from the results, so that
// the end of a call, which most calls reach without a report, needs neither to read it nor to delete it.
func progressKeyspace(app string) string { return events.Name(events.KindProgress, app, "") }

// SetProgress stores a JSON value for the status of the running call that queue has delivered. If
// such a call has no status, as a synchronous one has not, it only checks the value.
func (c *Calls) SetProgress(ctx context.Context, app, queue, id string, value []byte) error {
	if len(value) > frame.MaxProgress {
		return errdefs.New(errdefs.ErrTooLarge, fmt.Sprintf("the progress has %d bytes; the limit is %d", len(value), frame.MaxProgress))
	}
	if !json.Valid(value) || !utf8.Valid(value) {
		return errdefs.New(errdefs.ErrInvalid, "the progress must be JSON")
	}
	if c.ruleOf(app, queue) == nil {
		return nil
	}
	put := &eventspb.Put{Keyspace: progressKeyspace(app), Key: id, Value: value, TtlMs: progressRetention.Milliseconds()}
	if _, err := c.cfg.Store.Commit(ctx, &eventspb.Txn{Puts: []*eventspb.Put{put}}); err != nil {
		return fmt.Errorf("store the progress of %s: %w", id, err)
	}
	return nil
}
