package raftgroup

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/wake"
)

// askedMin is how many nodes are asked for the leader if fewer are known to be voters.
const askedMin = 3

// Sighting names a leader that has just shown signs of life. It is zero if there is none.
type Sighting struct {
	Leader NodeID
	Term   uint64
}

// peerSightings is what other nodes say about the leader. A node asks only while a request needs the
// leader and it has no sighting of its own.
type peerSightings struct {
	wanted chan struct{} // capacity 1: ask again

	mu       sync.Mutex
	last     Sighting
	at       time.Time // when last arrived
	asking   map[NodeID]bool
	answered map[NodeID]time.Time
}

// Sighting returns the leader if it is this node, or has just contacted it. Unlike Leader, it
// stops naming a frozen leader well before the election.
func (g *Group) Sighting() Sighting {
	term := g.Term()
	id, _ := g.Leader()
	last := g.lastContact()
	silent := last < 0 || last > g.cfg.Timings.Heartbeat/2
	if id == "" || silent || term != g.Term() {
		return Sighting{}
	}
	return Sighting{id, term}
}

// sighted returns the leader that this node or a peer has just seen, or "". If ask is set and
// this node has not seen one itself, it asks the peers in the background.
func (g *Group) sighted(ask bool) NodeID {
	if own := g.Sighting(); own.Leader != "" {
		return own.Leader
	}
	h := &g.sightings
	if ask {
		wake.Up(h.wanted)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if time.Since(h.at) > g.cfg.Timings.Heartbeat {
		return ""
	}
	return h.last.Leader
}

// FindLeader returns the node to send a request to, without blocking. If it returns "", try again
// within Timings.Heartbeat. last is the node that served the previous request, or "". Observers
// rely on it, since they get no heartbeats.
func (g *Group) FindLeader(last NodeID) NodeID {
	if leader := g.sighted(false); leader != "" {
		return leader
	}
	if last != "" && g.RoleOf(g.cfg.ID) == Observer && (g.cfg.Ask == nil || g.cfg.Alive(last)) {
		return last
	}
	return g.sighted(true)
}

// askLoop asks the voters on demand, until ctx is done. A silent one does not delay the others.
func (g *Group) askLoop(ctx context.Context) {
	var asking sync.WaitGroup
	defer asking.Wait()
	for h := &g.sightings; g.cfg.Ask != nil; {
		select {
		case <-h.wanted:
		case <-ctx.Done():
			return
		}
		voters, rest := g.likelyVoters()
		rand.Shuffle(len(rest), func(i, j int) { rest[i], rest[j] = rest[j], rest[i] })
		// One more than the voters is asked, in case this node's list is out of date.
		for _, id := range append(voters, rest[:min(len(rest), max(1, askedMin-len(voters)))]...) {
			h.mu.Lock()
			if !h.asking[id] {
				h.asking[id] = true
				asking.Go(func() { g.askForLeader(ctx, id) })
			}
			h.mu.Unlock()
		}
		if !backoff.Sleep(ctx, g.cfg.Timings.Heartbeat/4) {
			return
		}
	}
}

// likelyVoters splits the other nodes into those that probably vote and the rest that may. Asking
// the others at random would connect every ephemeral node to every other.
func (g *Group) likelyVoters() (voters, rest []NodeID) {
	known := g.Voters()
	for _, s := range g.cfg.others() {
		if slices.Contains(known, s.ID) || s.Recorded == Voter {
			voters = append(voters, s.ID)
		} else if !s.NeverVote {
			rest = append(rest, s.ID)
		}
	}
	return voters, rest
}

func (g *Group) askForLeader(ctx context.Context, id NodeID) {
	s, err := g.cfg.Ask(ctx, id)
	if !g.Trusts(id) { // it can name a voter, but cannot overrule one
		s.Term = 0
		if !g.Trusts(s.Leader) {
			s.Leader = ""
		}
	}
	h := &g.sightings
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.asking, id)
	delete(h.answered, id)
	if err != nil {
		return
	}
	h.answered[id] = time.Now()
	if s.Leader != "" && (s.Term >= h.last.Term || time.Since(h.at) > g.cfg.Timings.Heartbeat) {
		h.last = s
		h.at = time.Now()
	}
}

// WhileLeads returns a context for one attempt at a request to another node. It is canceled with a
// *NotLeaderError as its cause soon after a different node has become the leader. A frozen node
// keeps its connections open, so nothing else would end the attempt. The outcome is then unknown.
//
// longPoll says that a wait is normal, and no reason to ask peers.
func (g *Group) WhileLeads(ctx context.Context, id NodeID, longPoll bool) (context.Context, context.CancelFunc) {
	if id == g.cfg.ID {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	pause := g.cfg.Timings.Heartbeat / 2
	timer := time.AfterFunc(pause, func() {
		// The second look gives a node that has handed over the time to respond.
		for replaced := false; ; {
			leader := g.sighted(!longPoll || replaced)
			other := leader != "" && leader != id
			if replaced && other {
				cancel(&NotLeaderError{ID: leader, Addr: g.server(leader).Addr})
			}
			replaced = other
			if !backoff.Sleep(ctx, pause) {
				return
			}
		}
	})
	return ctx, func() { timer.Stop(); cancel(nil) }
}

// WhileLed returns a context for a request that needs the leader. It is canceled once neither this
// node nor its peers have seen a leader for Timings.Leaderless, or this node has failed to connect
// to it for that long. The cause wraps ErrNoQuorum and says which. Every request gets an eighth of
// that time, so retries during an outage fail quickly.
func (g *Group) WhileLed(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	start := time.Now()
	limit := g.cfg.Timings.Leaderless
	timer := time.AfterFunc(limit/8-limit/32, func() {
		for g.sighted(true); backoff.Sleep(ctx, limit/32); g.sighted(true) {
			if err := g.obstacle(start); err != nil {
				cancel(err)
			}
		}
	})
	return ctx, func() { timer.Stop(); cancel(nil) }
}

// obstacle returns the reason to give up a request that began at start, or nil.
func (g *Group) obstacle(start time.Time) error {
	limit := g.cfg.Timings.Leaderless
	h := &g.sightings
	leader := g.sighted(false)
	h.mu.Lock()
	heardAt := h.at
	h.mu.Unlock()

	if known, _ := g.Leader(); known != "" || time.Since(heardAt) < limit {
		if leader == "" || time.Since(start) < limit || !g.cfg.Mux.FailedSince(leader, start) {
			return nil
		}
		return errdefs.New(ErrNoQuorum, fmt.Sprintf("the %s group has a leader at %s, but this node cannot connect to it, not even through a peer; "+
			"use another node, and run `covey doctor`", g.cfg.Name, g.server(leader).Addr))
	}
	leaderless := time.Since(start)
	if last := g.lastContact(); last >= 0 && g.RoleOf(g.cfg.ID) != Observer {
		leaderless = last
	}
	if leaderless < limit {
		return nil
	}
	voters, _ := g.likelyVoters()
	h.mu.Lock()
	defer h.mu.Unlock()
	switch silent := len(slices.DeleteFunc(slices.Clone(voters), func(id NodeID) bool { return time.Since(h.answered[id]) < limit })); {
	case g.cfg.Ask == nil || len(voters) == 0:
		return ErrNoQuorum
	case slices.ContainsFunc(voters, func(id NodeID) bool { _, full := g.cfg.Mux.FullLinks()[id]; return full }):
		return errdefs.New(ErrNoQuorum, "there is no quorum, because a full link delays the votes; the voters are up, so try again, and see `covey status`")
	case silent == len(voters):
		return errdefs.New(ErrNoQuorum, "this node has no quorum, because no other voter responds to it; "+
			"either they are down, or a firewall or a wrong MTU cuts it off; run `covey doctor`")
	case silent == 0:
		return errdefs.New(ErrNoQuorum, "there is no quorum: the voters respond, but have not elected a leader; run `covey doctor`")
	}
	return ErrNoQuorum
}
