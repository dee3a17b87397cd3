package raftgroup

import (
	"cmp"
	"slices"
)

// mirrorVotes is planVotes and successor for a group with Config.Mirror. It moves the votes to
// the recorded voters. Until one of them is ready, a former voter stays in its place.
func mirrorVotes(all []candidate) (promote, demote []NodeID, leader NodeID) {
	removedLeader := slices.ContainsFunc(all, func(c candidate) bool { return c.leader && !c.known })
	if removedLeader || !hasRecordedVoter(all) {
		return nil, nil, ""
	}
	var (
		former  []candidate
		heir    NodeID
		missing int
	)
	for _, c := range all {
		// Release may just have taken the vote of an avoided node, whose record is about to change.
		ready := c.stable && !c.Avoid
		switch {
		case c.Recorded != Voter:
			if c.role == Voter {
				former = append(former, c)
			}
		case c.role == Voter:
			if ready {
				heir = c.ID
			}
		case c.role == Standby && ready:
			promote = append(promote, c.ID)
		default:
			missing++
		}
	}
	slices.SortFunc(former, func(a, b candidate) int {
		return cmp.Or(compareBool(b.leader, a.leader), compareBool(b.healthy, a.healthy), compareBool(b.known, a.known), cmp.Compare(a.ID, b.ID))
	})
	leader = successor(all)
	// Demote the least useful first. Demoting a live voter before a dead one could lose the majority.
	for _, c := range slices.Backward(former[min(missing, len(former)):]) {
		if c.leader {
			leader = heir // which then demotes it
		} else {
			demote = append(demote, c.ID)
		}
	}
	return promote, demote, leader
}

// mirrorStandbys is planStandbys for a group with Config.Mirror. A recorded voter begins as a standby.
func mirrorStandbys(all []candidate) (remove, add NodeID) {
	if !hasRecordedVoter(all) {
		return "", ""
	}
	for _, c := range all {
		switch {
		case c.role == Observer && c.Recorded != Observer:
			add = c.ID
		case c.role == Standby && c.Recorded == Observer && c.known:
			remove = c.ID
		}
	}
	return remove, add
}

// hasRecordedVoter is false while a new or recovered cluster has yet to record its roles.
func hasRecordedVoter(all []candidate) bool {
	return slices.ContainsFunc(all, func(c candidate) bool { return c.Recorded == Voter })
}
