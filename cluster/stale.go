package cluster

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
)

// Stale returns an error if this node knows that its state lacks committed commands, and is not getting
// them. It must then accept no credentials, since they may have been revoked. A node that merely
// has no quorum knows no such thing. Stale does not block.
func (c *Cluster) Stale() error {
	if err := c.fsm.Halted(); err != nil {
		return err
	}
	return c.stall.Err()
}

// watchProgress compares this node's state with a voter's until ctx is done. The state has two sources,
// Raft and the feed, so neither of them can tell whether it is current.
func (c *Cluster) watchProgress(ctx context.Context) error {
	var committed raftgroup.Index
	var askedAt time.Time
	epoch := *c.epoch.Load()
	for backoff.Sleep(ctx, c.cfg.Timings.Raft.Health) {
		if now := *c.epoch.Load(); now != epoch { // a recovery has rewritten the log
			epoch = now
			committed = 0
		}
		behind := c.fsm.Applied() < committed
		if !behind {
			c.stall.Reset()
		} else if awaited := c.feedAwaited.Load(); awaited != nil {
			(*awaited)() // another source may do better
		}
		inDoubt := behind || c.group.Waiting()
		if !inDoubt && time.Since(askedAt) < c.cfg.Timings.Idle {
			continue
		}
		askedAt = time.Now()
		if index, ok := c.askProgress(ctx, epoch); ok {
			committed = max(committed, index)
			c.stall.Observe(c.fsm.Applied(), committed)
		}
	}
	return nil
}

// askProgress returns the last command that some other voter has applied.
func (c *Cluster) askProgress(ctx context.Context, epoch string) (raftgroup.Index, bool) {
	voters := slices.DeleteFunc(slices.Clone(c.View().Members()), func(m *state.Member) bool {
		return m.ID == c.id.ID || m.Role != clusterpb.Role_ROLE_VOTER || !c.seenAlive(m.ID)
	})
	for _, i := range rand.Perm(len(voters)) {
		if index, err := c.progress.Ask(ctx, voters[i].ID, epoch); err == nil {
			return index, true
		}
	}
	return 0, false
}

// answerProgress answers only while there is a leader. Without one, the caller may have no way to catch up.
func (c *Cluster) answerProgress(_ context.Context, epoch string) (raftgroup.Index, error) {
	follows := c.group.Sighting().Leader != "" && c.group.Stuck() == nil
	if !follows || epoch != *c.epoch.Load() {
		return 0, ErrTryAnother
	}
	return c.fsm.Applied(), nil
}
