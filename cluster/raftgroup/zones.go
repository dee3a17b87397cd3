package raftgroup

import "slices"

// neighbors counts the other nodes in set that may share a zone with c.
func neighbors(c candidate, set []candidate) (n int) {
	for _, o := range set {
		mayShare := o.Zone == c.Zone || o.Zone == "" || c.Zone == ""
		if o.ID != c.ID && mayShare {
			n++
		}
	}
	return n
}

// mostCrowded returns the index of the follower with the most neighbors, the last one among equals.
func mostCrowded(voters []candidate) int {
	found := 0
	most := -1
	for i, v := range voters {
		if n := neighbors(v, voters); !v.leader && n >= most {
			found = i
			most = n
		}
	}
	return found
}

// spreads reports whether fewer pairs of voters would share a zone if c took a follower's vote.
// Every such swap lowers the number of pairs, so the swaps end.
func spreads(c candidate, voters []candidate) bool {
	with := append(slices.Clip(voters), c)
	return neighbors(with[mostCrowded(with)], with) > neighbors(c, with)
}

// zoneTolerance counts the zones of the voters, and reports whether a majority of them would
// remain healthy without any one zone.
func zoneTolerance(servers []Server, voters, healthy []NodeID) (zones int, mayFail bool) {
	up := map[string]int{}
	total := 0
	for _, s := range servers {
		if s.Zone == "" || !slices.Contains(voters, s.ID) {
			continue
		}
		up[s.Zone] += 0
		if slices.Contains(healthy, s.ID) {
			up[s.Zone]++
			total++
		}
	}
	for _, n := range up {
		if total-n <= len(voters)/2 {
			return len(up), false
		}
	}
	return len(up), len(up) > 0
}
