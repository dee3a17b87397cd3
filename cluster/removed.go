package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/fsync"
)

// These files record a removal or a departure that this node's own state may never show.
const (
	removedFile  = "removed"
	departedFile = "departed"
)

// askIfRemoved asks members that this node has no contact with whether they have removed it. Having
// a leader proves nothing, because the voters that a recovery has removed can elect one among
// themselves. It returns ErrRemoved or nil.
func (c *Cluster) askIfRemoved(ctx context.Context, addresses []string) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timings.Raft.Dial)
	defer cancel()
	asking, ctx := errgroup.WithContext(ctx)
	for _, address := range addresses {
		asking.Go(func() error {
			if _, _, err := c.askMember(ctx, address); errors.Is(err, ErrRemoved) {
				return err
			}
			return nil
		})
	}
	return asking.Wait()
}

// watchRemoval notices a recovered cluster that was out of reach when this voter started. The other
// nodes notice when the voters stop; see follow.
func (c *Cluster) watchRemoval(ctx context.Context) error {
	for backoff.Tick(ctx, c.cfg.Timings.Raft.Heartbeat) {
		if c.group.RoleOf(raftgroup.NodeID(c.id.ID)) != raftgroup.Voter {
			continue
		}
		var silent []string
		for _, m := range c.seedMembers() {
			if !c.Alive(state.NodeID(m.GetId())) {
				silent = append(silent, m.GetPeerAddress())
			}
		}
		if err := c.askIfRemoved(ctx, silent); err != nil {
			return err
		}
	}
	return nil
}

// markRemoved keeps the node from starting again, even where no member can tell it why.
func (d *dataDir) markRemoved() error { return fsync.WriteFile(d.file(removedFile), nil) }

// checkNotRemoved returns ErrRemoved after markRemoved, and ErrDeparted after a departure.
func (d *dataDir) checkNotRemoved() error {
	if _, err := os.Stat(d.file(removedFile)); err == nil {
		return fmt.Errorf("%s: %w", d.file(removedFile), ErrRemoved)
	}
	if _, err := os.Stat(d.file(departedFile)); err == nil {
		return fmt.Errorf("%s: %w", d.path, ErrDeparted)
	}
	return nil
}
