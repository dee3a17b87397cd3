package state

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// Reservation divides a function's concurrency limit into per-node shares, and
// tracks capacity that is still being released. A node never starts calls beyond its
// share, and stops starting them some time after losing contact with the leader. The
// sum of the bounds therefore limits total concurrency. A Reservation is shared and
// must not be modified.
type Reservation struct {
	Function FunctionKey
	// Shares is sorted by node.
	Shares []ReservedShare
	// Longest is the longest timeout of any version while the reservation existed.
	Longest time.Duration
}

// ReservedShare is one node's part of a reservation.
type ReservedShare struct {
	Node NodeID
	// Share is the number of concurrent executions allowed on the node.
	Share int
	// Releasing is capacity that was taken from the node but that it may still be
	// using. No other node gets it until it is settled.
	Releasing int
	// Since is the index at which Releasing last increased, or 0 if Releasing is 0.
	Since Index
}

// bound returns the maximum that the node may be running, even with a stale view.
func (p ReservedShare) bound() int { return p.Share + p.Releasing }

// ShareChange sets one node's share. Setting Settled to the node's Since asserts that
// the node has stopped using the capacity it was releasing.
type ShareChange struct {
	Node    NodeID
	Share   int
	Settled Index
}

// Of returns the node's part of the reservation, which may be empty.
func (r *Reservation) Of(node NodeID) ReservedShare {
	if r == nil {
		return ReservedShare{Node: node}
	}
	i, ok := slices.BinarySearchFunc(r.Shares, node, func(p ReservedShare, n NodeID) int { return cmp.Compare(p.Node, n) })
	if !ok {
		return ReservedShare{Node: node}
	}
	return r.Shares[i]
}

// MaxConcurrency returns the function's cluster-wide concurrency limit, or 0 for none. The
// Live version's setting applies to all versions, so calling an old one cannot bypass
// it.
func (f *Function) MaxConcurrency() int { return int(f.live().Config.GetMaxConcurrency()) }

// Rate returns the rate limit, or nil.
func (f *Function) Rate() *clusterpb.Rate { return f.live().Config.GetRate() }

// live returns the primary version of the Live alias.
func (f *Function) live() *Version { return f.Version(f.Alias(Live).Version) }

// Runners returns the members that share f's concurrency limit, sorted by ID. They are the [ShareHolders]
// of its aliased versions. They must be eligible and, if the version has a max, have a share.
func (v *View) Runners(f *Function, members []*Member) []NodeID {
	var ids []NodeID
	for _, ver := range f.Versions {
		if !f.Aliased(ver.Key.Number) {
			continue
		}
		ids = append(ids, ShareHolders(slices.DeleteFunc(slices.Clone(members), func(m *Member) bool {
			_, assigned := v.Share(ver.Key, m.ID)
			return !assigned || !m.Eligible(ver.Config)
		}))...)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// SplitConcurrency returns the changes that move a reservation as close to even shares as
// releasing capacity allows. r may be nil. settled reports whether a node has stopped
// using the capacity it is releasing.
//
// Eventually shares differ by at most one, and nodes with the larger shares keep them.
// A share is lowered immediately, and the difference becomes Releasing. It is raised
// immediately up to the node's own bound, and further only while the sum of all bounds
// stays within the total.
func SplitConcurrency(f *Function, r *Reservation, nodes []NodeID, settled func(ReservedShare) bool) []ShareChange {
	total := f.MaxConcurrency()
	want := evenShares(f, r, nodes, total)
	var changes []ShareChange
	free := total
	consider := func(node NodeID) {
		p := r.Of(node)
		c := ShareChange{Node: node}
		bound := p.bound()
		if p.Releasing > 0 && settled(p) {
			c.Settled = p.Since
			bound = p.Share
		}
		c.Share = min(want[node], bound)
		free -= bound
		changes = append(changes, c)
	}
	if r != nil {
		for _, p := range r.Shares {
			consider(p.Node)
		}
	}
	for _, node := range nodes {
		if r.Of(node).bound() == 0 {
			consider(node)
		}
	}
	slices.SortFunc(changes, func(a, b ShareChange) int { return cmp.Compare(a.Node, b.Node) })
	for i := range changes {
		c := &changes[i]
		p := r.Of(c.Node)
		bound := p.bound()
		if c.Settled != 0 {
			bound = p.Share
		}
		if more := min(want[c.Node]-bound, free); more > 0 {
			c.Share += more
			free -= more
		}
	}
	return slices.DeleteFunc(changes, func(c ShareChange) bool {
		return c.Settled == 0 && c.Share == r.Of(c.Node).Share
	})
}

// evenShares divides total among nodes. With no nodes it returns the current shares.
func evenShares(f *Function, r *Reservation, nodes []NodeID, total int) map[NodeID]int {
	if len(nodes) == 0 {
		return r.shares()
	}
	places := make([]NodeShare, len(nodes))
	for i, n := range preference(VersionKey{App: f.App, Function: f.Name}.Hash(), nodes) {
		places[i].Node = n
	}
	spread(places, total, func(p *NodeShare) *int { return &p.Max },
		func(p NodeShare) (int, int) { return 1, r.Of(p.Node).bound() })
	want := make(map[NodeID]int, len(places))
	for _, p := range places {
		want[p.Node] = p.Max
	}
	return want
}

// shares returns the current share of each node.
func (r *Reservation) shares() map[NodeID]int {
	shares := make(map[NodeID]int)
	if r != nil {
		for _, p := range r.Shares {
			shares[p.Node] = p.Share
		}
	}
	return shares
}

// with returns the reservation after applying changes, or the reason they are invalid.
// It enforces the invariant regardless of the plan: no bound may rise unless the sum of
// all bounds stays within total.
func (r *Reservation) with(changes []ShareChange, total int, index Index) (*Reservation, string) {
	next := *r
	next.Shares = slices.Clone(r.Shares)
	raised := false
	risen := false
	for _, c := range changes {
		p := r.Of(c.Node)
		bound := p.bound()
		if c.Settled != 0 {
			if c.Settled != p.Since {
				return nil, "the capacity being released on node " + clip(string(c.Node)) + " has changed"
			}
			bound = p.Share
		}
		n := ReservedShare{Node: c.Node, Share: c.Share, Releasing: max(bound, c.Share) - c.Share}
		switch {
		case n.Releasing == 0:
		case c.Share < p.Share:
			n.Since = index
		default:
			n.Since = p.Since
		}
		raised = raised || n.Share > p.Share
		risen = risen || n.bound() > bound
		next.set(n)
	}
	shares := 0
	bounds := 0
	for _, p := range next.Shares {
		shares = shares + p.Share
		bounds = bounds + p.bound()
	}
	switch {
	case raised && shares > total:
		return nil, "more shares than the limit"
	case risen && bounds > total:
		return nil, "the capacity may still be in use elsewhere"
	}
	return &next, ""
}

// set stores p, or deletes it if it is empty. r must not be shared with a view.
func (r *Reservation) set(p ReservedShare) {
	i, ok := slices.BinarySearchFunc(r.Shares, p.Node, func(q ReservedShare, n NodeID) int { return cmp.Compare(q.Node, n) })
	switch {
	case p.bound() == 0 && ok:
		r.Shares = slices.Delete(r.Shares, i, i+1)
	case p.bound() == 0:
	case ok:
		r.Shares[i] = p
	default:
		r.Shares = slices.Insert(r.Shares, i, p)
	}
}

func (r *Reservation) toPB() *clusterpb.Reservation {
	p := &clusterpb.Reservation{
		App: string(r.Function.App), Function: string(r.Function.Name), LongestMs: uint64(r.Longest.Milliseconds()),
	}
	for _, pl := range r.Shares {
		p.Shares = append(p.Shares, &clusterpb.ReservedShare{
			Node: string(pl.Node), Share: uint32(pl.Share), Releasing: uint32(pl.Releasing), Since: uint64(pl.Since),
		})
	}
	return p
}

func reservationFromPB(p *clusterpb.Reservation) *Reservation {
	r := &Reservation{
		Function: FunctionKey{App: AppName(p.GetApp()), Name: FunctionName(p.GetFunction())},
		Longest:  time.Duration(min(p.GetLongestMs(), uint64(math.MaxInt64/time.Millisecond))) * time.Millisecond,
	}
	for _, pl := range p.GetShares() {
		r.set(ReservedShare{
			Node: NodeID(pl.GetNode()), Share: int(pl.GetShare()), Releasing: int(pl.GetReleasing()), Since: Index(pl.GetSince()),
		})
	}
	return r
}

// putReservations revalidates each change, because the state may have changed since it
// was planned, and skips invalid ones.
func (tx txn) putReservations(op *clusterpb.PutReservations, res *clusterpb.Result) *clusterpb.Refusal {
	for _, c := range op.GetChanges() {
		key := FunctionKey{App: AppName(c.GetApp()), Name: FunctionName(c.GetFunction())}
		shares := make([]ShareChange, 0, len(c.GetShares()))
		for _, s := range c.GetShares() {
			shares = append(shares, ShareChange{NodeID(s.GetNode()), int(s.GetShare()), Index(s.GetSettled())})
		}
		if reason := tx.changeReservation(key, shares); reason != "" {
			res.Skipped = append(res.Skipped, clip(key.String())+": "+reason)
		}
	}
	return nil
}

// changeReservation applies a change and returns "", or the reason it is invalid.
func (tx txn) changeReservation(key FunctionKey, shares []ShareChange) string {
	f := tx.Function(key.App, key.Name)
	if f == nil || f.MaxConcurrency() == 0 {
		return "the function has no concurrency limit"
	}
	r := tx.reservationOf(f)
	seen := make(map[NodeID]bool, len(shares))
	for _, c := range shares {
		m := tx.Member(c.Node)
		switch {
		case seen[c.Node]:
			return "two changes for node " + clip(string(c.Node))
		case c.Share > r.Of(c.Node).Share && (m == nil || m.Draining):
			return "node " + clip(string(c.Node)) + " is draining or not a member"
		}
		seen[c.Node] = true
	}
	next, reason := r.with(shares, f.MaxConcurrency(), tx.index)
	if reason == "" {
		tx.setReservation(next)
	}
	return reason
}

// fitReservation makes the reservation changes that cannot wait for the planner. It
// gives a new function initial shares, enforces a lowered limit, and drops the
// reservation without a limit. The planner, which knows about liveness, does the
// rest.
func (tx txn) fitReservation(f *Function) {
	key := f.Key()
	if f.MaxConcurrency() == 0 {
		tx.dropReservation(key)
		return
	}
	r := tx.reservationOf(f)
	var holders []NodeID
	shares := 0
	for _, p := range r.Shares {
		if p.Share > 0 {
			holders = append(holders, p.Node)
			shares = shares + p.Share
		}
	}
	if shares == 0 {
		holders = tx.Runners(f, slices.Collect(tx.activeMembers))
	}
	if shares == 0 || shares > f.MaxConcurrency() {
		changes := SplitConcurrency(f, r, holders, func(ReservedShare) bool { return false })
		// SplitConcurrency follows the same rules, so this should always succeed.
		if next, reason := r.with(changes, f.MaxConcurrency(), tx.index); reason == "" {
			r = next
		}
	}
	tx.setReservation(r)
}

// reclaimShares takes the shares of a removed node. A node that has stopped runs nothing, so its
// shares are free at once. Any other may be cut off and still run calls, so the planner waits as usual.
func (tx txn) reclaimShares(node NodeID, stopped bool) {
	for r := range all(tx.reservations, "") {
		p := r.Of(node)
		switch {
		case stopped && p.bound() > 0:
			p = ReservedShare{Node: node}
		case p.Share > 0:
			p = ReservedShare{Node: node, Releasing: p.bound(), Since: tx.index}
		default:
			continue
		}
		next := *r
		next.Shares = slices.Clone(r.Shares)
		next.set(p)
		tx.setReservation(&next)
	}
}

// activeMembers yields the members that are not draining.
func (tx txn) activeMembers(yield func(*Member) bool) {
	for m := range all(tx.members, "") {
		if !m.Draining && !yield(m) {
			return
		}
	}
}

// reservationOf returns a mutable copy of f's reservation with Longest updated. Longest
// never decreases, because a deleted version may still have calls running.
func (tx txn) reservationOf(f *Function) *Reservation {
	r := Reservation{Function: f.Key()}
	if old := tx.Reservation(f.Key()); old != nil {
		r = *old
	}
	for _, v := range f.Versions {
		for _, entry := range v.Entries() {
			r.Longest = max(r.Longest, entry.Timeout())
		}
	}
	return &r
}

func (tx txn) setReservation(r *Reservation) {
	tx.reservations = tx.reservations.Insert(functionKey(r.Function), r)
}

func (tx txn) dropReservation(key FunctionKey) {
	tx.reservations = tx.reservations.Delete(functionKey(key))
}
