package async

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// Backlog describes a function's unfinished calls, and its app's storage.
type Backlog struct {
	Running, Waiting, Delayed uint64
	UsedBytes, QuotaBytes     uint64
}

// Backlog returns the counts of a function's queue, which are 0 if it does not exist. It also announces that
// a run, which may be unnamed, is about to make so many more calls. Those count as waiting work in the metrics.
func (c *Calls) Backlog(ctx context.Context, f state.FunctionKey, run string, upcoming uint64) (Backlog, error) {
	var announced *eventspb.Upcoming
	if run != "" || upcoming > 0 {
		sum := sha256.Sum256([]byte(run))
		announced = &eventspb.Upcoming{Sender: binary.BigEndian.Uint64(sum[:]), Messages: upcoming}
	}
	q, err := c.cfg.Store.Announce(ctx, events.Name(events.KindAsync, string(f.App), string(f.Name)), announced)
	if err != nil {
		return Backlog{}, fmt.Errorf("count the calls of %s: %w", f, err)
	}
	b := Backlog{Running: q.GetLeased(), Waiting: q.GetReady(), Delayed: q.GetDelayed()}
	if c.cfg.Storage != nil {
		b.UsedBytes, b.QuotaBytes = c.cfg.Storage(string(f.App))
	}
	return b, nil
}
