package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/internal/integrity"
)

const (
	// scrubRest is the ratio of the pause between two scrubs to the duration of one.
	scrubRest = 200
	// never is the election timeout of a member that must not campaign.
	never = 10 * 365 * 24 * time.Hour
)

// Repair prepares a member whose files are damaged to start over. Call it after Open, or
// opening the DiskFSM, has failed with cause, and then open both again.
//
// The member may have forgotten entries and votes that others count on. It therefore
// first has the leader remove it, which takes a quorum of the others, and only then moves
// its directory aside. The leader adds it back like any new node. Without a leader, Repair
// changes nothing and returns an error that wraps cause and ErrNoRepair.
func Repair(cfg Config, cause error) error {
	log := cfg.logger()
	if len(cfg.others()) == 0 {
		return fmt.Errorf("%w; %w", cause, ErrNoRepair)
	}
	log.Error().Err(cause).Msg("replica is damaged, asking the other nodes to replace it")
	ctx, cancel := context.WithTimeout(context.Background(), cfg.Timings.Repair)
	defer cancel()
	for {
		if removal, ok := cfg.askRemoval(ctx); ok {
			kept := integrity.AsidePath(cfg.Dir)
			if err := raftlog.StartOver(cfg.Dir, cfg.MarkFile, kept, removal.Index, removal.Term); err != nil {
				return fmt.Errorf("%w; move it aside: %w", cause, err)
			}
			if errors.Is(cause, ErrConflictingLog) { // there is no fault to investigate
				log.Warn().Msg("discarding the replica, rejoining as a non-voter")
				return filetree.Remove(kept)
			}
			log.Warn().Str("kept", kept).Msg("moved the damaged replica aside, rejoining as a non-voter")
			return nil
		}
		if !backoff.Sleep(ctx, cfg.Timings.Heartbeat) {
			return fmt.Errorf("%w; %w (waited %v)", cause, ErrNoRepair, cfg.Timings.Repair)
		}
	}
}

// askRemoval makes one attempt to have the leader remove this member.
func (c *Config) askRemoval(ctx context.Context) (answer, bool) {
	ctx, cancel := context.WithTimeout(ctx, 2*c.Timings.Dial)
	defer cancel()
	return c.askLeader(ctx, c.others(), query{Remove: true})
}

// others returns every other node that may be the leader.
func (c *Config) others() []Server {
	servers := slices.Clone(c.Servers())
	if c.Seeds != nil {
		for _, seed := range c.Seeds() {
			if !slices.ContainsFunc(servers, func(s Server) bool { return s.ID == seed.ID && s.Addr == seed.Addr }) {
				servers = append(servers, seed)
			}
		}
	}
	return slices.DeleteFunc(servers, func(s Server) bool { return s.ID == c.ID })
}

// removeDamaged runs on the leader and removes a member at its own request.
func (g *Group) removeDamaged(ctx context.Context, id NodeID) (answer, error) {
	// Commit a change even if id is not a member, since an earlier removal may be pending.
	err := g.changeRole(ctx, g.server(id), Observer, func(wait time.Duration) raft.IndexFuture {
		if id == g.cfg.ID {
			return doneFuture{errors.New("the caller is a copy of the leader")}
		}
		return g.raft.RemoveServer(raft.ServerID(id), 0, wait)
	})
	if err != nil {
		return answer{}, err
	}
	g.log.Warn().Str("peer", string(id)).Msg("removed a member whose replica is damaged")
	return answer{Index: g.raft.CommitIndex(), Term: g.raft.CurrentTerm()}, nil
}

// rejoinLoop lets a repaired member take part in elections once its log includes its own
// removal. Until then it replays old configurations that list it as a voter, perhaps as
// the only one.
func (g *Group) rejoinLoop(ctx context.Context) error {
	if !g.abstains.Load() {
		return nil
	}
	for g.raft.LastIndex() < g.file.RemovedAt() {
		if !backoff.Sleep(ctx, g.cfg.Timings.Health/4) {
			return nil
		}
	}
	g.abstains.Store(false)
	g.log.Info().Msg("repaired replica has caught up")
	return g.reload(nil)
}

// AbstainUntil keeps this member out of elections, like a repaired one, until its log reaches
// an index that another process has acknowledged in its name. The call that begins the
// abstention blocks until it ends. A leader already has every committed entry.
func (g *Group) AbstainUntil(ctx context.Context, index Index) error {
	if g.IsLeader() || g.raft.LastIndex() >= uint64(index) {
		return nil
	}
	if err := g.file.RaiseRemovedAt(uint64(index)); err != nil {
		return err
	}
	if g.abstains.Swap(true) {
		return nil
	}
	return errors.Join(g.reload(nil), g.rejoinLoop(ctx))
}

// scrubLoop rereads all files, to find damage while the other replicas are still healthy.
func (g *Group) scrubLoop(ctx context.Context) error {
	for pause := g.cfg.Timings.Scrub; backoff.Sleep(ctx, pause); {
		start := time.Now()
		err := g.file.Verify()
		if err == nil && g.disk != nil {
			err = g.file.Report(g.cfg.DiskFSM.Verify(ctx))
		}
		if err == nil {
			g.metrics.scrubs.Inc()
		} else if ctx.Err() == nil {
			g.log.Warn().Err(err).Msg("scrub failed")
		}
		// The limit keeps a suspended process from postponing the next scrub for long.
		pause = min(max(g.cfg.Timings.Scrub, scrubRest*time.Since(start)), 2*pause, 24*time.Hour)
	}
	return nil
}
