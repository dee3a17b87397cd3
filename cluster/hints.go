package cluster

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/cluster/state"
)

// bootStatement is what a node signs in its gossip. Every member has the gossip key, so the
// encryption does not show who wrote a message.
func bootStatement(boot uint64, meta *clusterpb.GossipMeta) string {
	return fmt.Sprintf("boot %d %q %q", boot, meta.GetPeerAddress(), meta.GetApiAddress())
}

// authentic reports whether a node has itself announced a boot number and the addresses in meta.
func authentic(node state.NodeID, boot uint64, meta *clusterpb.GossipMeta) bool {
	return pki.Attested(node, bootStatement(boot, meta), meta.GetPublicKey(), meta.GetSignature())
}

// reconcileGossipKey runs on the leader. It replaces the gossip key after a node was removed, or if
// the key may have been lost with the previous leader. After a departure it waits for
// Timings.Rekey, so that others can share the change. Only the key's fingerprint enters the log.
func (c *Cluster) reconcileGossipKey(ctx context.Context) {
	view := c.View()
	current := view.GossipKey()
	_, err := c.answerGossipKey(ctx, current.GetFingerprint())
	lost := err != nil && current.GetFingerprint() != nil
	exposed := view.GossipKeyExposed()
	due := !exposed.IsZero() && c.clock.Now().Sub(exposed).Abs() >= c.cfg.Timings.Rekey
	if !lost && !due && int(current.GetRemoved()) == view.RemovedCount() {
		return
	}
	key := pki.NewSymmetricKey()
	c.proposedKey.Store(&key)
	c.proposeOwn(ctx, &clusterpb.Command{Op: &clusterpb.Command_UseGossipKey{
		UseGossipKey: &clusterpb.GossipKey{Fingerprint: pki.Fingerprint(key), Removed: uint32(view.RemovedCount())},
	}}, "failed to rotate the gossip key")
}

// answerGossipKey gives a member the gossip key with a fingerprint. This node got that key only
// after it had applied the removals before it, so the removed nodes cannot ask for it.
func (c *Cluster) answerGossipKey(_ context.Context, fingerprint []byte) ([]byte, error) {
	for _, key := range []*[]byte{new(c.creds.GossipKey()), c.proposedKey.Load()} {
		if key != nil && bytes.Equal(pki.Fingerprint(*key), fingerprint) {
			return *key, nil
		}
	}
	return nil, fmt.Errorf("this node does not have that gossip key: %w", ErrTryAnother)
}

// followGossipKey fetches the key that the state names over the peer port, until ctx is done.
func (c *Cluster) followGossipKey(ctx context.Context) error {
	return c.Watch(ctx, c.cfg.Timings.Gossip.Probe, func(view *state.View) bool {
		want := view.GossipKey().GetFingerprint()
		if want == nil || bytes.Equal(pki.Fingerprint(c.creds.GossipKey()), want) || view.MemberCount() == 0 {
			return true
		}
		anyMember := view.Members()[rand.IntN(view.MemberCount())].ID
		for _, node := range slices.Concat([]state.NodeID{c.id.ID}, c.signers(), []state.NodeID{anyMember}) {
			key, err := c.gossipKey.Ask(ctx, node, want)
			if err != nil || !bytes.Equal(pki.Fingerprint(key), want) {
				continue
			}
			if err := c.creds.SetGossipKey(key); err != nil {
				c.log.Warn().Err(err).Msg("the new gossip key will not survive a restart")
			}
			c.gossip.SetKey(ctx, key)
			return true
		}
		return false
	})
}
