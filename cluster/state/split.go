package state

import (
	"cmp"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// Split divides a version's max, its queue and the given number of provisioned
// instances among nodes. The result is sorted by node.
//
// Shares of max differ by at most one, and some nodes get none if there are fewer
// instances than nodes. Queue shares are proportional to them. Without a max, only
// nodes with provisioned instances get a share, with Max 0 and the full queue.
//
// Nodes with the larger shares in prev keep them, which minimizes movement and makes
// Split idempotent. Initial ties are broken by hash, so that functions do not all favor
// the same nodes.
//
// Deploys call Split, so its behavior is part of the replicated state machine.
func Split(v *Version, nodes []NodeID, prev []NodeShare, provisioned int) []NodeShare {
	if len(nodes) == 0 {
		return nil
	}
	// Ties are broken by preference order, so the order of nodes does not matter.
	order := preference(v.PlacementHash(), nodes)
	before := make(map[NodeID]NodeShare, len(prev))
	for _, p := range prev {
		before[p.Node] = p
	}
	shares := make([]NodeShare, len(order))
	for i, n := range order {
		shares[i].Node = n
	}

	limit := int(v.Config.GetMaxInstances())
	spread(shares, limit, func(p *NodeShare) *int { return &p.Max },
		func(p NodeShare) (int, int) { return 1, before[p.Node].Max })
	if limit > 0 {
		shares = slices.DeleteFunc(shares, func(p NodeShare) bool { return p.Max == 0 })
		provisioned = min(provisioned, limit)
	}
	// Give extra provisioned instances to the nodes with the larger max, which have
	// room for them.
	spread(shares, provisioned, func(p *NodeShare) *int { return &p.Provisioned },
		func(p NodeShare) (int, int) { return p.Max, before[p.Node].Provisioned })
	if limit > 0 {
		splitQueue(shares, int(v.Config.GetMaxQueued()), limit)
	} else {
		shares = slices.DeleteFunc(shares, func(p NodeShare) bool { return p.Provisioned == 0 })
		for i := range shares {
			shares[i].Queue = int(v.Config.GetMaxQueued())
		}
	}
	slices.SortFunc(shares, func(a, b NodeShare) int { return cmp.Compare(a.Node, b.Node) })
	return shares
}

// ShareHolders returns those that get the shares, of the members that can run a version. Ephemeral
// nodes get them only if no permanent one can, because a share is unusable for a while after its node vanishes.
func ShareHolders(able []*Member) (ids []NodeID) {
	allEphemeral := !slices.ContainsFunc(able, func(m *Member) bool { return !m.Ephemeral() })
	for _, m := range able {
		if allEphemeral || !m.Ephemeral() {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// preference orders nodes by rendezvous hashing. The order is deterministic and differs
// for each hash.
func preference(hash uint64, nodes []NodeID) []NodeID {
	type scored struct {
		node  NodeID
		score uint64
	}
	list := make([]scored, len(nodes))
	for i, n := range nodes {
		var seed [8]byte
		appendBigEndian(seed[:0], hash)
		h := xxhash.New()
		_, _ = h.Write(seed[:])
		_, _ = h.WriteString(string(n))
		list[i] = scored{n, h.Sum64()}
	}
	slices.SortFunc(list, func(a, b scored) int {
		return cmp.Or(cmp.Compare(a.score, b.score), cmp.Compare(a.node, b.node))
	})
	order := make([]NodeID, len(list))
	for i, s := range list {
		order[i] = s.node
	}
	return order
}

// spread divides total evenly. The remainder goes first to the nodes with the most
// room, then to nodes that already had a larger share, then in slice order.
func spread(shares []NodeShare, total int, field func(*NodeShare) *int, rank func(NodeShare) (room, had int)) {
	if len(shares) == 0 {
		return
	}
	base := total / len(shares)
	rest := total % len(shares)
	first := make([]int, len(shares))
	for i := range first {
		first[i] = i
		*field(&shares[i]) = base
	}
	slices.SortStableFunc(first, func(i, j int) int {
		roomI, hadI := rank(shares[i])
		roomJ, hadJ := rank(shares[j])
		// Cap the previous share, so that it only indicates whether it was above the
		// even share.
		moreI := min(hadI, base+1)
		moreJ := min(hadJ, base+1)
		return cmp.Or(cmp.Compare(roomJ, roomI), cmp.Compare(moreJ, moreI))
	})
	for _, i := range first[:rest] {
		*field(&shares[i])++
	}
}

// splitQueue divides the queue in proportion to max, using the largest remainder
// method.
func splitQueue(shares []NodeShare, queue, limit int) {
	left := queue
	remainder := make([]int, len(shares))
	first := make([]int, len(shares))
	for i, p := range shares {
		first[i] = i
		shares[i].Queue = queue * p.Max / limit
		remainder[i] = queue * p.Max % limit
		left -= shares[i].Queue
	}
	slices.SortStableFunc(first, func(i, j int) int { return cmp.Compare(remainder[j], remainder[i]) })
	for _, i := range first[:left] {
		shares[i].Queue++
	}
}
