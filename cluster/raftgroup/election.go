package raftgroup

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// electionWrites is how many synced writes must fit into an election timeout. The candidate stores
	// its term and vote in three, and then a voter does. The rest is a margin. With less time, on
	// a disk that takes 80 ms to sync, every vote arrives after its election has ended.
	electionWrites = 8
	// maxElectionFactor bounds how far one slow write can stretch the timeout.
	maxElectionFactor = 8
)

// timeouts returns how long a follower waits for its leader, and a candidate for votes.
func (g *Group) timeouts() (heartbeat, election time.Duration) {
	if g.abstains.Load() {
		return never, never
	}
	t := g.cfg.Timings
	writes := electionWrites * time.Duration(g.voteTime.Load())
	return t.Heartbeat, min(max(t.Election, writes), maxElectionFactor*t.Election)
}

// voteStored adapts the election timeout to the time that the disk took to store a term or a vote.
func (g *Group) voteStored(took time.Duration) {
	g.voteTime.Store(int64(took))
	if !g.opened.Load() {
		return
	}
	if err := g.reload(nil); err != nil {
		g.log.Warn().Err(err).Msg("failed to adapt the election timeout")
	}
}

// reload gives Raft the current timeouts, and any other change.
func (g *Group) reload(change func(*raft.ReloadableConfig)) error {
	g.reloading.Lock()
	defer g.reloading.Unlock()
	c := g.raft.ReloadableConfig()
	c.HeartbeatTimeout, c.ElectionTimeout = g.timeouts()
	if change != nil {
		change(&c)
	}
	return g.raft.ReloadConfig(c)
}

// campaign starts an election now: the only voter has no leader to wait for. The library
// has no call for that, but a follower checks for a leader as soon as its heartbeat
// timeout shrinks.
func (g *Group) campaign() error {
	longer := func(c *raft.ReloadableConfig) {
		c.HeartbeatTimeout++
		c.ElectionTimeout++
	}
	if err := errors.Join(g.reload(longer), g.reload(nil)); err != nil {
		return fmt.Errorf("start the first election of %s: %w", g.cfg.Name, err)
	}
	return nil
}
