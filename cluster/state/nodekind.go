package state

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// NodeKind says what the cluster may entrust to a node. See cluster/DESIGN.md.
type NodeKind uint8

const (
	// VotingNode stores data, and may be given a vote and with it the cluster's keys.
	VotingNode NodeKind = iota
	// NonVotingNode stores data, and never votes.
	NonVotingNode
	// EphemeralNode only computes, and may vanish at any time. Its join token decides that, for good.
	EphemeralNode
)

func kindOf(p *clusterpb.Member) NodeKind {
	switch {
	case p.GetEphemeral():
		return EphemeralNode
	case p.GetNeverVote():
		return NonVotingNode
	}
	return VotingNode
}

// MayVote reports whether the node may be a voter or a standby.
func (m *Member) MayVote() bool { return m.Kind == VotingNode }

// Ephemeral reports whether the node only computes. Nothing may depend on its disk or wait for its return.
func (m *Member) Ephemeral() bool { return m.Kind == EphemeralNode }

// PermanentMembers returns the members that are not ephemeral, sorted by ID.
func (v *View) PermanentMembers() []*Member {
	return slices.DeleteFunc(v.Members(), (*Member).Ephemeral)
}

// GossipKeyExposed returns when the first ephemeral node that knows the current gossip key
// departed, or the zero time.
func (v *View) GossipKeyExposed() time.Time { return fromMillis(v.gossipKey.GetDepartedUnixMs()) }

// depart completes the removal of an ephemeral node. It needs no tombstone: only members are
// admitted, and it has no vote that it could cast twice.
func (tx txn) depart(id NodeID) {
	for k := range all(tx.tokens, "") {
		if i := slices.Index(k.UsedBy, id); i >= 0 && k.Ephemeral {
			freed := *k
			freed.UsedBy = slices.Delete(slices.Clone(k.UsedBy), i, i+1)
			tx.setToken(&freed)
		}
	}
	if tx.GossipKeyExposed().IsZero() {
		key := &clusterpb.GossipKey{DepartedUnixMs: tx.timeMs}
		if tx.gossipKey != nil {
			proto.Merge(key, tx.gossipKey)
		}
		tx.gossipKey = key
	}
}
