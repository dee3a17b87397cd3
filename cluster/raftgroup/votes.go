package raftgroup

import (
	"cmp"
	"slices"
	"time"
)

// standbysMax limits the standbys. More would add replication work without improving
// safety.
const standbysMax = 2

// candidate is a server as planVotes and planStandbys see it.
type candidate struct {
	Server
	role        Role
	leader      bool
	known       bool          // in Config.Servers; false means removed
	healthy     bool          // reachable and, unless an observer, caught up in the leader's term
	stable      bool          // healthy for long enough
	unreachable time.Duration // time since it last responded to the leader
}

// votersWanted returns the target number of voters. It is odd, because an even number
// tolerates no more failures than the odd number below it.
func votersWanted(nodes int) int {
	switch {
	case nodes < 3:
		return 1
	case nodes < 7:
		return 3
	default:
		return 5
	}
}

// planVotes is a pure function that returns the nodes to promote and, in the required
// order, to demote. It aims for an odd number of voters, spread over the zones. chosen
// overrides that number, as far as there are enough nodes.
//
// An unreachable, avoided or removed voter keeps its vote until a stable standby can
// replace it. An even number would be no safer, and dropping to the next odd number
// could lose the majority.
func planVotes(all []candidate, chosen int, replace time.Duration) (promote, demote []NodeID) {
	if slices.ContainsFunc(all, func(c candidate) bool { return c.leader && !c.known }) {
		return nil, nil // a removed leader is about to stop, and must leave the votes to the others
	}
	voters, standbys := rankVoters(all, replace)
	wanted := votersWanted(countKnown(all))
	if chosen > 0 {
		wanted = min(chosen, (countKnown(all)-1)|1) // the largest odd number that fits
	}

	keep := slices.DeleteFunc(slices.Clone(voters), func(v candidate) bool { return !v.keepsVote(replace) })
	if len(keep) == wanted && len(voters) == wanted && !slices.ContainsFunc(keep, func(v candidate) bool { return !v.healthy }) {
		if i := slices.IndexFunc(standbys, func(s candidate) bool { return spreads(s, keep) }); i >= 0 {
			keep = append(keep, standbys[i]) // and another voter makes room
		}
	}
	for len(keep) > wanted {
		i := len(keep) - 1
		if keep[i].healthy {
			i = mostCrowded(keep)
		}
		keep = slices.Delete(keep, i, i+1)
	}
	for len(keep) < wanted && len(standbys) > 0 {
		next := slices.MinFunc(standbys, func(a, b candidate) int { return cmp.Compare(neighbors(a, keep), neighbors(b, keep)) })
		keep = append(keep, next)
		standbys = slices.DeleteFunc(standbys, func(s candidate) bool { return s.ID == next.ID })
	}
	// Among the rest prefer live voters, even removed ones. They preserve the majority
	// until a standby can replace them.
	for _, like := range []candidate{{healthy: true, known: true}, {healthy: true}, {known: true}, {}} {
		for _, v := range voters {
			alike := v.known == like.known && v.healthy == like.healthy
			if len(keep) < wanted && alike && !v.keepsVote(replace) {
				keep = append(keep, v)
			}
		}
	}
	if len(keep)%2 == 0 && len(keep) > 0 {
		keep = dropOne(keep, replace)
	}
	demote = difference(voters, keep)
	// Demote the least useful first. Demoting a live voter before a dead one could lose
	// the majority.
	slices.Reverse(demote)
	return difference(keep, voters), demote
}

// hasLiveMajority reports whether a majority of voters is alive.
func hasLiveMajority(voters []NodeID, alive func(NodeID) bool) bool {
	n := 0
	for _, id := range voters {
		if alive(id) {
			n++
		}
	}
	return n > len(voters)/2
}

// keepsVote reports whether a voter should stay even if a replacement is available.
func (c candidate) keepsVote(replace time.Duration) bool {
	if c.leader {
		return true // the leader must transfer leadership before it is demoted
	}
	return c.known && !c.Avoid && c.unreachable < replace
}

// rankVoters returns the voters, best first, and the standbys eligible for promotion.
func rankVoters(all []candidate, replace time.Duration) (voters, standbys []candidate) {
	for _, c := range all {
		eligible := c.known && !c.Avoid && c.stable
		switch {
		case c.role == Voter:
			voters = append(voters, c)
		case c.role == Standby && eligible:
			standbys = append(standbys, c)
		}
	}
	rank := func(c candidate) int {
		switch {
		case c.leader:
			return 0
		case c.keepsVote(replace) && c.healthy:
			return 1
		case c.keepsVote(replace):
			return 2
		case c.healthy: // avoided but healthy
			return 3
		default:
			return 4
		}
	}
	slices.SortFunc(voters, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.ID, b.ID))
	})
	slices.SortFunc(standbys, byID)
	return voters, standbys
}

// dropOne makes an even count odd by dropping the last of keep, which is a voter that is
// due for replacement or else a promotion. A voter in good standing stays: while one of
// three is being repaired, every write must still reach two disks, even if the second is
// draining.
func dropOne(keep []candidate, replace time.Duration) []candidate {
	last := keep[len(keep)-1]
	secondDisk := len(keep) == 2 && last.known && last.healthy
	if last.role == Voter && (last.keepsVote(replace) || secondDisk) {
		return keep
	}
	return keep[:len(keep)-1]
}

// planStandbys chooses at most one standby to remove or add. Autopilot handles nodes
// that are no longer in Config.Servers.
func planStandbys(all []candidate, replace time.Duration) (remove, add NodeID) {
	var voters, standbys, fresh []candidate
	for _, c := range all {
		switch {
		case c.role == Voter && c.known && !c.NeverVote:
			// Do not count removed or barred voters, or they would keep out the standby that must
			// replace them.
			voters = append(voters, c)
		case c.role == Standby && c.known:
			standbys = append(standbys, c)
		case c.role == Observer && !c.Avoid && c.healthy:
			fresh = append(fresh, c)
		}
	}
	members := slices.Concat(voters, standbys)
	slices.SortFunc(fresh, func(a, b candidate) int {
		return cmp.Or(compareBool(spreads(b, voters), spreads(a, voters)), cmp.Compare(neighbors(a, members), neighbors(b, members)), byID(a, b))
	})
	wanted := max(0, min(standbysMax, countKnown(all)-len(voters)))
	// The least useful one is last.
	slices.SortFunc(standbys, func(a, b candidate) int {
		return cmp.Or(compareBool(b.stable, a.stable), compareBool(b.healthy, a.healthy),
			compareBool(a.Avoid, b.Avoid), cmp.Compare(a.unreachable, b.unreachable), cmp.Compare(a.ID, b.ID))
	})
	switch {
	case len(standbys) > wanted:
		return standbys[len(standbys)-1].ID, ""
	case len(standbys) < wanted && len(fresh) > 0:
		return "", fresh[0].ID
	case len(standbys) > 0 && len(fresh) > 0:
		// Replace an unreachable or avoided standby when another node is available. Also make
		// room for a node in a zone that lacks votes.
		needed := spreads(fresh[0], voters) && !slices.ContainsFunc(standbys, func(s candidate) bool {
			return spreads(s, voters) && s.unreachable < replace && !s.Avoid
		})
		if last := standbys[len(standbys)-1]; last.unreachable >= replace || last.Avoid || needed {
			return last.ID, ""
		}
	}
	return "", ""
}

// successor returns a healthy voter to take over if the leader is marked Avoid or
// WrongClock, and "" otherwise.
func successor(all []candidate) NodeID {
	i := slices.IndexFunc(all, func(c candidate) bool { return c.leader })
	if i < 0 || !all[i].Avoid && !all[i].WrongClock {
		return ""
	}
	for _, c := range all {
		eligible := c.known && !c.Avoid && c.stable
		better := all[i].Avoid || !c.WrongClock
		follower := c.role == Voter && !c.leader
		if follower && eligible && better {
			return c.ID
		}
	}
	return ""
}

// countKnown returns the cluster size. It includes dead nodes, so only operator actions
// change the target number of voters.
func countKnown(all []candidate) int {
	n := 0
	for _, c := range all {
		if c.known && !c.NeverVote {
			n++
		}
	}
	return n
}

// byID makes a choice between equals deterministic.
func byID(a, b candidate) int { return cmp.Compare(a.ID, b.ID) }

// compareBool sorts false before true.
func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	default:
		return -1
	}
}

// difference returns the ids in a that are not in b, in a's order.
func difference(a, b []candidate) []NodeID {
	var out []NodeID
	for _, c := range a {
		if !slices.ContainsFunc(b, func(o candidate) bool { return o.ID == c.ID }) {
			out = append(out, c.ID)
		}
	}
	return out
}
