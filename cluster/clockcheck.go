package cluster

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
)

const (
	// clockWarn is the clock offset above which a warning is logged.
	clockWarn = 500 * time.Millisecond
	// maxLeaderOffset is the clock offset above which a leader steps down, because it
	// timestamps commands.
	maxLeaderOffset = 5 * time.Second
)

// clockCheck holds the result of the last clock comparison.
type clockCheck struct {
	// offset is how far the median clock is ahead of this node's.
	offset atomic.Int64
	warned atomic.Bool
}

// ClockOffset returns how far this node's clock was behind the median at the last
// comparison. A negative value means that it was ahead.
func (c *Cluster) ClockOffset() time.Duration { return time.Duration(c.clocks.offset.Load()) }

// compareClocks periodically compares this node's clock with the voters' until ctx is
// done.
func (c *Cluster) compareClocks(ctx context.Context) error {
	for backoff.Sleep(ctx, c.cfg.Timings.Clock) {
		offsets := c.clockOffsets(ctx)
		if len(offsets) == 0 {
			continue
		}
		median := medianOffset(offsets)
		c.clocks.offset.Store(int64(median))
		c.handleClockOffset(ctx, median, len(offsets))
	}
	return nil
}

// handleClockOffset logs when the clock goes out of sync or recovers, and transfers
// leadership if the offset is too large.
func (c *Cluster) handleClockOffset(ctx context.Context, median time.Duration, others int) {
	off := median.Abs() > clockWarn
	if was := c.clocks.warned.Swap(off); off != was {
		event, message := c.log.Warn(), "clock is out of sync with peers"
		if !off {
			event, message = c.log.Info(), "clock is back in sync with peers"
		}
		event.Dur("offset", median).Int("nodes", others).Msg(message)
	}
	// With only one peer there is no way to tell which clock is wrong.
	if median.Abs() <= maxLeaderOffset || others < 2 || !c.group.IsLeader() {
		return
	}
	c.log.Error().Dur("offset", median).Msg("leader's clock is out of sync, transferring leadership")
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timings.RPC)
	defer cancel()
	if err := c.group.TransferLeadership(ctx, ""); err != nil {
		c.log.Warn().Err(err).Msg("failed to transfer leadership")
	}
}

// medianOffset returns how far the median of all clocks, including ours, is ahead of
// ours.
func medianOffset(others []time.Duration) time.Duration {
	all := append(slices.Clone(others), 0)
	slices.Sort(all)
	if n := len(all); n%2 == 0 {
		return (all[n/2-1] + all[n/2]) / 2
	}
	return all[len(all)/2]
}

// clockOffsets queries the other voters. There are only a few, so it does so
// sequentially.
func (c *Cluster) clockOffsets(ctx context.Context) []time.Duration {
	var offsets []time.Duration
	for _, m := range c.View().Members() {
		if m.ID == c.id.ID || m.Role != clusterpb.Role_ROLE_VOTER || !c.seenAlive(m.ID) {
			continue
		}
		if offset, err := c.clockOffset(ctx, m.ID); err == nil {
			offsets = append(offsets, offset)
		}
	}
	return offsets
}

// clockOffset returns how far another node's clock is ahead, assuming that it was read
// halfway through the round trip.
func (c *Cluster) clockOffset(ctx context.Context, node state.NodeID) (time.Duration, error) {
	conn, err := c.conns.get(node)
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timings.RPC)
	defer cancel()
	wall, start := c.cfg.Clock.Now(), time.Now()
	res, err := clusterpb.NewControlServiceClient(conn).Check(ctx, &clusterpb.CheckRequest{})
	if err != nil {
		return 0, fromStatus(err)
	}
	middle := wall.Add(time.Since(start) / 2)
	return time.Unix(0, res.GetTimeUnixNs()).Sub(middle), nil
}
