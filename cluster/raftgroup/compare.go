package raftgroup

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/covey-dev/covey/internal/backoff"
)

// Hasher is implemented by a state machine whose replicas compare their states. Its
// methods may be called at any time.
type Hasher interface {
	// Applied returns the index of the last applied command.
	Applied() Index
	// Hash returns the hash that the state had at a recent value of Applied.
	Hash(index Index) (hash uint64, ok bool)
}

// Mismatch reports that replicas had different states after the same entries.
type Mismatch struct {
	Index Index
	// Peers are the voters whose state differs from this node's.
	Peers []NodeID
	// Outvoted means that this node is in the minority. The leader breaks a tie.
	Outvoted bool
}

// Mismatch returns the result of the last comparison, or nil if the states were equal.
func (g *Group) Mismatch() *Mismatch { return g.mismatch.Load() }

func (g *Group) hasher() (Hasher, bool) {
	if h, ok := g.cfg.FSM.(Hasher); ok {
		return h, true
	}
	h, ok := g.cfg.DiskFSM.(Hasher)
	return h, ok
}

// compareLoop compares this node's state with the voters' until ctx is done.
func (g *Group) compareLoop(ctx context.Context) error {
	h, ok := g.hasher()
	for ok && backoff.Sleep(ctx, g.cfg.Timings.Scrub) {
		index := h.Applied()
		voters := g.otherVoters()
		if index == Index(g.agreed.Load()) || len(voters) == 0 {
			continue
		}
		if hash, ok := h.Hash(index); ok && g.compare(ctx, voters, index, hash) {
			g.agreed.Store(uint64(index))
		}
	}
	return nil
}

// otherVoters returns the other voters. An observer can only name the likely ones.
func (g *Group) otherVoters() []Server {
	voters := g.Voters()
	observer := g.RoleOf(g.cfg.ID) == Observer
	return slices.DeleteFunc(slices.Clone(g.cfg.Servers()), func(s Server) bool {
		if observer {
			return s.ID == g.cfg.ID || s.Recorded != Voter
		}
		return s.ID == g.cfg.ID || !slices.Contains(voters, s.ID)
	})
}

// compare records the result of one comparison and reports whether all voters agreed.
func (g *Group) compare(ctx context.Context, voters []Server, index Index, hash uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, g.cfg.Timings.RPC)
	defer cancel()
	answers := make([]*answer, len(voters))
	var asking sync.WaitGroup
	for i, s := range voters {
		asking.Go(func() {
			if a, err := g.cfg.ask(ctx, s, query{HashAt: index}); err == nil {
				answers[i] = &a
			}
		})
	}
	asking.Wait()
	m := &Mismatch{Index: index}
	same := 1
	leaderDiffers := false
	for i, a := range answers {
		switch {
		case a == nil:
		case a.Hash == hash:
			same++
		default:
			m.Peers = append(m.Peers, voters[i].ID)
			leaderDiffers = leaderDiffers || a.Leads
		}
	}
	m.Outvoted = len(m.Peers) > same || len(m.Peers) == same && leaderDiffers
	switch {
	case len(m.Peers) > 0:
		if g.mismatch.Swap(m) == nil {
			g.log.Error().Uint64("index", uint64(index)).Any("peers", m.Peers).Msg("state differs from other replicas")
		}
	case same > 1:
		g.mismatch.Store(nil)
	}
	if m.Outvoted && g.IsLeader() { // the leader's state answers reads
		if err := g.TransferLeadership(ctx, ""); err != nil {
			g.log.Warn().Err(err).Msg("outvoted leader failed to transfer leadership")
		}
	}
	return same > len(voters)
}

// hashAt answers another node's query. That node may be slightly ahead.
func (g *Group) hashAt(ctx context.Context, index Index) (answer, error) {
	ctx, cancel := context.WithTimeout(ctx, g.cfg.Timings.Heartbeat)
	defer cancel()
	if h, ok := g.hasher(); ok && g.WaitApplied(ctx, index) == nil {
		if hash, ok := h.Hash(index); ok {
			return answer{Hash: hash, Leads: g.IsLeader()}, nil
		}
	}
	return answer{}, fmt.Errorf("no state hash for index %d", index)
}
