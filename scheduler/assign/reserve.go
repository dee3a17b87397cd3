package assign

import (
	"context"
	"slices"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/errdefs"
)

const (
	// ReserveLease is how long a node may keep starting calls under the
	// concurrency limit after it last confirmed the leader's state. A shorter lease would
	// stall such functions during elections, and a longer one leaves a dead node's
	// share unused for longer.
	ReserveLease = 10 * time.Second
	// reserveGrace gives a timed-out call a second to return, and two to be killed, before its share is reassigned.
	reserveGrace = 3 * time.Second
)

// ReservationChange lists changes to one function's shares of the concurrency limit.
type ReservationChange struct {
	Function state.FunctionKey
	Shares   []state.ShareChange
}

// Settled reports whether a node has definitely stopped using the capacity it is
// releasing.
type Settled func(fn *state.Reservation, place state.ReservedShare) bool

// PlanReservations returns the required changes to the concurrency limit, sorted by
// function. It spreads shares evenly over the live members that may run a function, as
// far as releasing capacity allows. If there are no such members, the shares stay
// unchanged.
func PlanReservations(view *state.View, live map[state.NodeID]Liveness, now time.Time, settled Settled) []ReservationChange {
	var members []*state.Member
	var changes []ReservationChange
	for _, f := range view.Functions("") {
		if f.MaxConcurrency() == 0 {
			continue
		}
		if members == nil {
			members = liveMembers(view, live, now)
		}
		r := view.Reservation(f.Key())
		shares := state.SplitConcurrency(f, r, view.Runners(f, members),
			func(p state.ReservedShare) bool { return settled(r, p) })
		if len(shares) > 0 {
			changes = append(changes, ReservationChange{f.Key(), shares})
		}
	}
	return changes
}

// liveMembers returns the reachable members that are not draining. The result is never
// nil.
func liveMembers(view *state.View, live map[state.NodeID]Liveness, now time.Time) []*state.Member {
	members := make([]*state.Member, 0, view.MemberCount())
	for _, m := range view.Members() {
		if l, known := live[m.ID]; known && !m.Draining && now.Sub(l.LastContact) < UnreachableAfter {
			members = append(members, m)
		}
	}
	return members
}

// ReservationCommands packs changes into as few commands as the limits allow.
func ReservationCommands(changes []ReservationChange) []*clusterpb.Command {
	var cmds []*clusterpb.Command
	var op *clusterpb.PutReservations
	places := 0
	for _, c := range changes {
		if op == nil || len(op.Changes) == batchChanges || places+len(c.Shares) > batchPlaces {
			op = new(clusterpb.PutReservations)
			places = 0
			cmds = append(cmds, &clusterpb.Command{Op: &clusterpb.Command_PutReservations{PutReservations: op}})
		}
		p := &clusterpb.ReservationChange{App: string(c.Function.App), Function: string(c.Function.Name)}
		for _, s := range c.Shares {
			p.Shares = append(p.Shares, &clusterpb.ShareChange{Node: string(s.Node), Share: uint32(s.Share), Settled: uint64(s.Settled)})
		}
		op.Changes = append(op.Changes, p)
		places += len(c.Shares)
	}
	return cmds
}

// Release is a share that waits for the calls that its node may still be running.
type Release struct {
	Function state.FunctionKey
	Node     state.NodeID
	// Left is the longest that it still waits.
	Left time.Duration
}

// Releases returns the shares that were waiting at the latest plan, in no particular order. Only the leader has
// any. It is safe for concurrent use.
func (l *Loop) Releases() (all []Release) {
	first := l.waiting.Load()
	if first == nil {
		return nil
	}
	view := l.cfg.Cluster.View()
	for w, began := range *first {
		if r := view.Reservation(w.function); r.Of(w.node).Since == w.since {
			all = append(all, Release{w.function, w.node, max(releaseTime(r)-time.Since(began), 0)})
		}
	}
	return all
}

// releaseTime returns how long a node that is cut off may go on using a share.
func releaseTime(r *state.Reservation) time.Duration { return ReserveLease + r.Longest + reserveGrace }

// FreeShares gives a node's shares to the others without waiting for its calls, and returns their functions. The
// caller asserts that the node runs none. It blocks until the change is committed.
func FreeShares(ctx context.Context, cluster Proposer, node state.NodeID) (freed []state.FunctionKey, _ error) {
	// A share is first taken, and then settled. The planner may do either meanwhile.
	for range 4 {
		view, err := cluster.Consistent(ctx)
		if err != nil {
			return nil, err
		}
		var changes []ReservationChange
		for _, r := range view.Reservations() {
			if p := r.Of(node); p.Share+p.Releasing > 0 {
				changes = append(changes, ReservationChange{r.Function, []state.ShareChange{{Node: node, Settled: p.Since}}})
				if !slices.Contains(freed, r.Function) {
					freed = append(freed, r.Function)
				}
			}
		}
		if changes == nil {
			return freed, nil
		}
		for _, cmd := range ReservationCommands(changes) {
			if _, err := cluster.Propose(ctx, cmd); err != nil {
				return nil, err
			}
		}
	}
	return nil, errdefs.New(errdefs.ErrConflict, "the node keeps getting shares, so it may be up; if it is not, try again in 15 s")
}

// Proposer reads and changes the cluster's state.
type Proposer interface {
	Consistent(ctx context.Context) (*state.View, error)
	Propose(ctx context.Context, cmd *clusterpb.Command) (*clusterpb.Result, error)
}

// wait identifies capacity that a node is releasing.
type wait struct {
	function state.FunctionKey
	node     state.NodeID
	since    state.Index
}

// waits records when this run first saw each release. The timers are local and restart
// with each leader, so neither clock skew nor an election can shorten a wait.
type waits struct {
	first map[wait]time.Time
	// confirmed reports whether the node has confirmed the release.
	confirmed func(fn state.FunctionKey, node state.NodeID, since state.Index) bool
}

// observe updates the tracked releases from view and reports whether any of them is
// settled.
func (w *waits) observe(view *state.View, now time.Time) (due bool) {
	seen := make(map[wait]time.Time)
	for _, r := range view.Reservations() {
		for _, p := range r.Shares {
			if p.Releasing == 0 {
				continue
			}
			key := wait{r.Function, p.Node, p.Since}
			first, known := w.first[key]
			if !known {
				first = now
			}
			seen[key] = first
		}
	}
	w.first = seen
	for _, r := range view.Reservations() {
		for _, p := range r.Shares {
			due = due || (p.Releasing > 0 && w.settled(r, p, now))
		}
	}
	return due
}

// settled reports whether releasing capacity may be reassigned. Either the node has
// confirmed the release, or its lease and any call started under it have expired.
func (w *waits) settled(r *state.Reservation, p state.ReservedShare, now time.Time) bool {
	first, known := w.first[wait{r.Function, p.Node, p.Since}]
	return known && (now.Sub(first) >= releaseTime(r) || w.confirmed(r.Function, p.Node, p.Since))
}
