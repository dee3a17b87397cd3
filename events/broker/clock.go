package broker

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/clock"
)

// replicatedClock extrapolates the events group's clock from one reading, by this
// node's monotonic time. Lifetimes, leases, delays and retention all follow it, so no
// wall clock can shorten them. See docs/adr/0024-clocks.md.
type replicatedClock struct {
	ms int64     // a reading from the log
	at time.Time // when this node applied it
}

// Now returns the current reading, counted from the Unix epoch.
func (c replicatedClock) Now() time.Time { return time.UnixMilli(c.ms).Add(time.Since(c.at)) }

// clockTracker remembers the last applied reading, from which this node continues if it
// becomes leader. A reading is applied after it was taken, so a leader change can lose
// time but never gain any.
type clockTracker struct {
	last atomic.Pointer[replicatedClock]
}

// observe records the store's reading, if it is new, and returns the resulting clock.
func (t *clockTracker) observe(ms int64) replicatedClock {
	c := t.last.Load()
	if c == nil || c.ms != ms {
		c = &replicatedClock{ms: ms, at: time.Now()}
		t.last.Store(c)
	}
	return *c
}

// stampingProposer writes both clocks into each transaction just before proposing it.
type stampingProposer struct {
	proposer
	wall  clock.Clock
	clock replicatedClock
}

func (p stampingProposer) propose(ctx context.Context, txns []*eventspb.Txn, urgent bool) ([]*eventspb.TxnResult, error) {
	wall := p.wall.Now().UnixMilli()
	now := p.clock.Now().UnixMilli()
	for _, txn := range txns {
		txn.TimeUnixMs = wall
		txn.ClockMs = now
	}
	return p.proposer.propose(ctx, txns, urgent)
}
