package cluster

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/wake"
)

const (
	// clockWarn is the clock offset above which a warning is logged.
	clockWarn = 500 * time.Millisecond
	// clockTolerance is how far apart two clocks may be and still agree.
	clockTolerance = 5 * time.Second
	// clockTimeout bounds reading another node's clock, and so the reading's error.
	clockTimeout = 2 * time.Second
	// clockRetry is how often a node checks its clock for a jump, and how often it
	// compares a clock that is wrong or unconfirmed.
	clockRetry = time.Second
	// clockProbation is how long the time must run without a jump before old tokens and
	// usage records are deleted by it. It leaves time for NTP or an operator to act.
	clockProbation = 6 * time.Hour
)

// wallClock is the wall time that the voters agree on. Normally that is the machine's
// own. If the machine's clock jumps, wallClock continues by monotonic time until the
// voters confirm the jump. See docs/adr/0024-clocks.md.
type wallClock struct {
	local clock.Clock
	last  atomic.Pointer[clockCheck]
	// jumped has capacity 1 and signals that the agreed time has jumped.
	jumped chan struct{}
}

// clockCheck is the immutable result of one comparison.
type clockCheck struct {
	// agreed was the wall time at the monotonic instant at.
	agreed, at time.Time
	// steady is the monotonic instant of the start or the last jump.
	steady time.Time
	// offset is how far the agreeing clocks were ahead of the machine's.
	offset time.Duration
	// agreeing lists the voters with those clocks. It is empty until a majority of the
	// voters has answered.
	agreeing []state.NodeID
	// settled means that they are a majority and that the machine's clock agrees with them.
	settled bool
}

func newWallClock(local clock.Clock) *wallClock {
	w := &wallClock{local: local, jumped: make(chan struct{}, 1)}
	now := time.Now()
	w.last.Store(&clockCheck{agreed: local.Now().Round(0), at: now, steady: now})
	return w
}

// Now implements clock.Clock. The result has no monotonic reading.
func (w *wallClock) Now() time.Time {
	now, _ := w.read()
	return now
}

// read returns the agreed time and whether the machine's clock tells it.
func (w *wallClock) read() (now time.Time, local bool) {
	last := w.last.Load()
	now = w.local.Now().Round(0)
	expected := last.agreed.Add(time.Since(last.at))
	if now.Sub(expected).Abs() > clockTolerance {
		return expected, false
	}
	return now, true
}

func (w *wallClock) confirmed() bool { return len(w.last.Load().agreeing) > 0 }

// suspect reports whether a node should not lead. While this node's clock is wrong, that
// is every node whose clock is not known to be right.
func (w *wallClock) suspect(node state.NodeID) bool {
	last := w.last.Load()
	return last.offset.Abs() > clockTolerance && !slices.Contains(last.agreeing, node)
}

// Clock returns the wall clock that the voters agree on. It masks wrong clocks on a
// minority of them, including this node. It jumps if the majority's clocks do.
func (c *Cluster) Clock() clock.Clock { return c.clock }

// Date implements clock.Dates. Unlike Clock, it also corrects a machine's clock that is off by
// only half a second.
func (c *Cluster) Date() (now time.Time, confirmed bool) {
	last := c.clock.last.Load()
	now = c.clock.local.Now().Round(0)
	expected := last.agreed.Add(time.Since(last.at))
	if now.Sub(expected).Abs() > clockWarn {
		now = expected
	}
	return now, len(last.agreeing) > 0
}

// AwaitClock blocks until Clock has been checked against a majority of the voters. It
// returns false if ctx is done first.
func (c *Cluster) AwaitClock(ctx context.Context) bool {
	for !c.clock.confirmed() {
		if !backoff.Sleep(ctx, c.cfg.Timings.Retry) {
			return false
		}
	}
	return true
}

// ClockOffset returns how far this machine's clock was behind the voters' at the last
// comparison. A negative value means that it was ahead.
func (c *Cluster) ClockOffset() time.Duration { return c.clock.last.Load().offset }

// stamp sets a command's time. After a start or a jump it asks the voters first.
func (c *Cluster) stamp(ctx context.Context, command *clusterpb.Command) {
	_, local := c.clock.read()
	inDoubt := !c.clock.confirmed() || !local && !c.clock.suspect(c.id.ID)
	if c.IsLeader() && inDoubt {
		c.compareClocks(ctx)
	}
	command.TimeUnixMs = c.clock.Now().UnixMilli()
	command.TimeInDoubt = time.Since(c.clock.last.Load().steady) < clockProbation
}

// certificateTime returns the time at which peers' certificates must be valid. A node that
// starts with its clock far ahead would reject all the peers that could correct it, so
// until then it goes by the last time in its state.
func (c *Cluster) certificateTime() time.Time {
	now := c.clock.Now()
	if c.clock.confirmed() {
		return now
	}
	return time.Unix(max(min(now.Unix(), c.View().Time().Unix()), 0), 0)
}

// watchClock compares clocks periodically and after a jump, until ctx is done.
func (c *Cluster) watchClock(ctx context.Context) error {
	for {
		_, local := c.clock.read()
		if last := c.clock.last.Load(); !local || !last.settled || time.Since(last.at) >= c.cfg.Timings.Clock {
			c.compareClocks(ctx)
		}
		if !backoff.Sleep(ctx, clockRetry) {
			return nil
		}
	}
}

// compareClocks updates the agreed time, provided that a majority of the voters answers.
func (c *Cluster) compareClocks(ctx context.Context) {
	at := time.Now()
	local := c.cfg.Clock.Now().Round(0)
	last := c.clock.last.Load()
	voters := c.clockVoters()
	readings := c.readClocks(ctx, voters, at)
	if len(readings) <= len(voters)/2 {
		return
	}
	expected := last.agreed.Add(at.Sub(last.at))
	reference := expected
	if recorded := c.View().Time(); len(last.agreeing) == 0 && !recorded.IsZero() {
		reference = recorded
	}
	next := &clockCheck{at: at, steady: last.steady, agreeing: agreeingClocks(readings, reference)}
	next.agreed = readings[next.agreeing[len(next.agreeing)/2]]
	next.offset = next.agreed.Sub(local)
	next.settled = len(next.agreeing) > len(voters)/2 && next.offset.Abs() <= clockTolerance
	jump := next.agreed.Sub(expected)
	if jump.Abs() > clockTolerance {
		next.steady = at
	}
	if !c.clock.last.CompareAndSwap(last, next) {
		return // a concurrent comparison finished first
	}
	if jump.Abs() > clockTolerance {
		c.log.Warn().Stringer("by", jump.Round(time.Second)).Msg("wall time jumped")
		wake.Up(c.clock.jumped)
	}
	switch was, is := last.offset.Abs() > clockWarn, next.offset.Abs() > clockWarn; {
	case is && !was:
		c.log.Warn().Stringer("offset", next.offset.Round(time.Millisecond)).Msg("clock is out of sync with peers")
	case was && !is:
		c.log.Info().Msg("clock is back in sync with peers")
	}
}

// agreeingClocks returns the largest group of nodes whose readings agree, earliest first.
// Among groups of equal size it picks the one closest to reference.
func agreeingClocks(readings map[state.NodeID]time.Time, reference time.Time) (best []state.NodeID) {
	nodes := slices.SortedFunc(maps.Keys(readings), func(a, b state.NodeID) int { return readings[a].Compare(readings[b]) })
	distance := func(group []state.NodeID) time.Duration { return readings[group[0]].Sub(reference).Abs() }
	for i, first := range nodes {
		group := slices.DeleteFunc(slices.Clone(nodes[i:]), func(n state.NodeID) bool {
			return readings[n].Sub(readings[first]) > clockTolerance
		})
		if best == nil || cmp.Or(cmp.Compare(len(group), len(best)), cmp.Compare(distance(best), distance(group))) > 0 {
			best = group
		}
	}
	return best
}

// clockVoters returns the control group's voters. Members ask Raft, because the state
// lags behind after a bootstrap or recovery.
func (c *Cluster) clockVoters() (voters []state.NodeID) {
	if c.group.RoleOf(raftgroup.NodeID(c.id.ID)) == raftgroup.Observer {
		return c.signers()
	}
	for _, id := range c.group.Voters() {
		voters = append(voters, state.NodeID(id))
	}
	return voters
}

// readClocks returns what the nodes' own clocks showed at the monotonic instant at. It
// omits nodes that do not answer in time.
func (c *Cluster) readClocks(ctx context.Context, nodes []state.NodeID, at time.Time) map[state.NodeID]time.Time {
	ctx, cancel := context.WithTimeout(ctx, clockTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	readings := map[state.NodeID]time.Time{}
	for _, node := range nodes {
		wg.Go(func() {
			shown, err := c.readClock(ctx, node)
			// Check the time as well: this process may have been suspended meanwhile.
			if took := time.Since(at); err == nil && took < clockTimeout {
				mu.Lock()
				defer mu.Unlock()
				readings[node] = shown.Add(-took)
			}
		})
	}
	wg.Wait()
	return readings
}

// readClock returns a node's own wall time, uncorrected.
func (c *Cluster) readClock(ctx context.Context, node state.NodeID) (time.Time, error) {
	if node == c.id.ID {
		return c.cfg.Clock.Now().Round(0), nil
	}
	conn, err := c.conns.ready(ctx, node)
	if err != nil {
		return time.Time{}, err
	}
	sent := time.Now()
	res, err := clusterpb.NewControlServiceClient(conn).Check(ctx, &clusterpb.CheckRequest{})
	return closest(c.cfg.Clock.Now().Round(0), time.Unix(0, res.GetTimeUnixNs()), time.Since(sent)), err
}

// closest returns what a clock shows now, if it showed read at some point of a round trip that has just ended. Of the possible
// times it takes the one closest to local, because a full link delays one direction only, and that is no wrong clock.
func closest(local, read time.Time, roundTrip time.Duration) time.Time {
	return read.Add(min(max(local.Sub(read), 0), roundTrip))
}
