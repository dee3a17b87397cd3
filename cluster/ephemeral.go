package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/feature"
	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/internal/fsync"
)

// Ephemeral reports whether this node only computes; see state.EphemeralNode. It never changes.
func (c *Cluster) Ephemeral() bool { return c.id.Ephemeral }

// depart removes this node from the cluster if it is ephemeral. If that fails, the leader does it later.
func (c *Cluster) depart() {
	if !c.id.Ephemeral {
		return
	}
	// Even without an answer the node may be gone, and a new identity is always safe.
	if self := c.View().Member(c.id.ID); self != nil && !self.Leaving {
		if err := c.dir.markDeparted(); err != nil {
			c.log.Warn().Err(err).Msg("failed to record the departure")
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), c.cfg.Timings.Depart)
	defer cancel()
	// Unlike Propose, this does not wait for the entry, which the node may no longer get.
	if _, err := c.proposeUntil(ctx, c.complete(removal(c.id.ID))); err != nil {
		c.log.Warn().Err(err).Msg("failed to leave the cluster; the leader will remove this node")
	}
}

// departed records that this node is no longer a member, and returns ErrDeparted.
func (c *Cluster) departed() error {
	return errors.Join(fmt.Errorf("node %s: %w", c.id.ID, ErrDeparted), c.dir.markDeparted())
}

func (d *dataDir) markDeparted() error { return fsync.WriteFile(d.file(departedFile), nil) }

func removal(node state.NodeID) *clusterpb.Command {
	return &clusterpb.Command{Op: &clusterpb.Command_RemoveMember{RemoveMember: &clusterpb.RemoveMember{Id: string(node)}}}
}

// Forget deletes the identity and the state of a departed node, so that its data directory can
// join again. Cached code and logs stay. It can be repeated after an interruption.
func Forget(path string) error {
	dir, err := openDataDir(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	if !errors.Is(dir.checkNotRemoved(), ErrDeparted) {
		return fmt.Errorf("forget the node in %s: it has not departed", path)
	}
	// The boot number stays, and only grows. The identity goes last, so that IDIn says ErrDeparted until then.
	marks, _ := fs.Glob(os.DirFS(path), "*"+markSuffix) // the pattern is valid
	for _, name := range append(marks, filepath.Dir(raftDir), copyDir, keysDir, peersFile, epochFile, featuresFile, identityFile) {
		if err := filetree.Remove(dir.file(name)); err != nil {
			return fmt.Errorf("forget the departed node: %w", err)
		}
	}
	return nil
}

// removeVanished runs on the leader. It removes the ephemeral nodes that have been away for Timings.Vanished.
func (c *Cluster) removeVanished(ctx context.Context) {
	away := map[state.NodeID]time.Time{}
	for backoff.Sleep(ctx, c.cfg.Timings.Reconcile) {
		before := away
		away = map[state.NodeID]time.Time{}
		var due []*state.Member
		for _, m := range c.absent() {
			since, seen := before[m.ID]
			if !seen {
				since = time.Now()
			}
			away[m.ID] = since
			if time.Since(since) >= c.cfg.Timings.Vanished {
				due = append(due, m)
			}
		}
		c.removeUnreachable(ctx, due)
	}
}

// RemoveAbsent removes the ephemeral nodes that are away now, before a change that needs every
// member. It works on a voter, and blocks for a few seconds at most. It only logs a failure, which
// that change then reports.
func (c *Cluster) RemoveAbsent(ctx context.Context) { c.removeUnreachable(ctx, c.absent()) }

// removeAbsentWithout removes the members that lack some features, if all of those are ephemeral and away.
func (c *Cluster) removeAbsentWithout(ctx context.Context, features []string) {
	var lacking []*state.Member
	for _, m := range c.View().Members() {
		if feature.Missing(features, m.Features) == nil {
			continue
		}
		if !m.Ephemeral() || c.Alive(m.ID) {
			return
		}
		lacking = append(lacking, m)
	}
	c.removeUnreachable(ctx, lacking)
}

// absent returns the ephemeral members that gossip does not know to be alive.
func (c *Cluster) absent() (members []*state.Member) {
	for _, m := range c.View().Members() {
		if m.Ephemeral() && !c.Alive(m.ID) {
			members = append(members, m)
		}
	}
	return members
}

// removeUnreachable removes those of the members that do not answer, since gossip is only a hint.
func (c *Cluster) removeUnreachable(ctx context.Context, members []*state.Member) {
	// It is the cluster's own decision. A removal in a node's own name would mean that the node has stopped.
	ctx = context.WithValue(context.WithValue(ctx, actorKey{}, nil), originKey{}, nil)
	var asking sync.WaitGroup
	defer asking.Wait()
	for _, m := range members {
		asking.Go(func() {
			if _, err := c.applied.Ask(ctx, m.ID, 0); err == nil {
				return
			}
			if _, err := c.Propose(ctx, removal(m.ID)); err != nil {
				c.log.Warn().Err(err).Str("peer", string(m.ID)).Msg("failed to remove a vanished node")
				return
			}
			c.log.Info().Str("peer", string(m.ID)).Str("name", m.Name).Msg("removed a vanished node")
		})
	}
}
