package state

import (
	"cmp"
	"slices"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// Assignment records where a version may run. Without one, a version with no max may
// run on every eligible node, and a version with a max cannot run yet. It is shared and
// must not be modified.
type Assignment struct {
	Version VersionKey
	// Everywhere also allows eligible nodes that are not in Shares.
	Everywhere bool
	// Shares is sorted by node.
	Shares []NodeShare
}

// NodeShare is one node's share.
type NodeShare struct {
	Node NodeID
	// Max limits the node's instances. 0 means limited only by memory.
	Max int
	// Queue limits the node's queued invocations.
	Queue int
	// Provisioned is the number of instances that the node keeps warm.
	Provisioned int
}

// Of returns the node's share, if it has one.
func (a *Assignment) Of(node NodeID) (NodeShare, bool) {
	i, ok := slices.BinarySearchFunc(a.Shares, node, func(p NodeShare, n NodeID) int { return cmp.Compare(p.Node, n) })
	if !ok {
		return NodeShare{}, false
	}
	return a.Shares[i], true
}

// Equal reports whether a and b are the same assignment.
func (a *Assignment) Equal(b *Assignment) bool {
	return a.Version == b.Version && a.Everywhere == b.Everywhere && slices.Equal(a.Shares, b.Shares)
}

// PB converts the assignment to its protobuf form.
func (a *Assignment) PB() *clusterpb.Assignment {
	p := &clusterpb.Assignment{Version: a.Version.Ref(), Everywhere: a.Everywhere}
	for _, pl := range a.Shares {
		p.Shares = append(p.Shares, &clusterpb.NodeShare{
			Node: string(pl.Node), Max: uint32(pl.Max), Queue: uint32(pl.Queue), Provisioned: uint32(pl.Provisioned),
		})
	}
	return p
}

func assignmentFromPB(p *clusterpb.Assignment) *Assignment {
	a := &Assignment{Version: KeyOf(p.GetVersion()), Everywhere: p.GetEverywhere()}
	for _, pl := range p.GetShares() {
		a.Shares = append(a.Shares, NodeShare{
			Node: NodeID(pl.GetNode()), Max: int(pl.GetMax()), Queue: int(pl.GetQueue()), Provisioned: int(pl.GetProvisioned()),
		})
	}
	return a
}

// putAssignments revalidates each assignment, because the state may have changed since
// it was planned, and skips invalid ones.
func (tx txn) putAssignments(op *clusterpb.PutAssignments, res *clusterpb.Result) *clusterpb.Refusal {
	for _, p := range op.GetPut() {
		a := assignmentFromPB(p)
		slices.SortFunc(a.Shares, func(x, y NodeShare) int { return cmp.Compare(x.Node, y.Node) })
		if reason := tx.checkAssignment(a); reason != "" {
			res.Skipped = append(res.Skipped, clip(a.Version.String())+": "+reason)
			continue
		}
		tx.setAssignment(a)
	}
	for _, ref := range op.GetDrop() {
		tx.dropAssignment(KeyOf(ref))
	}
	for _, e := range op.GetEstimates() {
		tx.putEstimate(e)
	}
	return nil
}

// setAssignment replaces a version's whole assignment. Shares are computed together and
// never changed individually.
func (tx txn) setAssignment(a *Assignment) {
	tx.assignments = tx.assignments.Insert(appendVersionKey(nil, a.Version), a)
}

// dropAssignment deletes a version's assignment, if it has one.
func (tx txn) dropAssignment(key VersionKey) {
	tx.assignments = tx.assignments.Delete(appendVersionKey(nil, key))
}

// checkAssignment returns the reason an assignment is invalid, or "". It sums the
// 32-bit shares in 64 bits to avoid overflow.
func (tx txn) checkAssignment(a *Assignment) string {
	v := tx.Version(a.Version)
	if v == nil {
		return "no such version"
	}
	limited := v.Config.GetMaxInstances() > 0
	if limited && a.Everywhere {
		return "a version with a max cannot run everywhere"
	}
	var instances, queue, provisioned uint64
	for i, p := range a.Shares {
		if i > 0 && a.Shares[i-1].Node == p.Node {
			return "two shares on node " + string(p.Node)
		}
		if reason := tx.checkShare(p, v.Config); reason != "" {
			return reason
		}
		instances = instances + uint64(p.Max)
		queue = queue + uint64(p.Queue)
		provisioned = provisioned + uint64(p.Provisioned)
	}
	switch {
	case instances > uint64(v.Config.GetMaxInstances()):
		return "more instances than max"
	case limited && queue > uint64(v.Config.GetMaxQueued()):
		return "queue shares exceed max_queued"
	case provisioned > uint64(MaxProvisioned(v.Config)):
		return "more provisioned than the version asks for"
	}
	return ""
}

// checkShare returns the reason one share is invalid, or "". A node that started
// draining or left invalidates the whole assignment. The planner soon recomputes it,
// which is better than leaving a share unusable.
func (tx txn) checkShare(p NodeShare, cfg *clusterpb.VersionConfig) string {
	m := tx.Member(p.Node)
	switch {
	case m == nil:
		return "node " + clip(string(p.Node)) + " is not a member"
	case m.Draining:
		return "node " + string(p.Node) + " is draining"
	case !m.Eligible(cfg):
		return "node " + string(p.Node) + " cannot run it"
	case (p.Max == 0) != (cfg.GetMaxInstances() == 0):
		return "node " + string(p.Node) + " has a share that does not fit max"
	case cfg.GetMaxInstances() > 0 && p.Provisioned > p.Max:
		return "node " + string(p.Node) + " has more provisioned than its share"
	case p.Queue > int(cfg.GetMaxQueued()):
		return "node " + string(p.Node) + " has a queue share above max_queued"
	}
	return ""
}
