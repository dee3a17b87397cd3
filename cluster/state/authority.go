package state

import (
	"bytes"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// maxCertificate limits a certificate of the CA, which has about 500 bytes.
const maxCertificate = 4 << 10

// Authority returns nil until the first rotation of the CA. The caller must not modify the result.
func (v *View) Authority() *clusterpb.Authority { return v.authority }

// RotatingCA reports whether a rotation of the CA has begun and is not finished.
func (v *View) RotatingCA() bool { return len(v.authority.GetChain()) > 1 }

// GossipKey returns nil until the first node is removed. The caller must not modify the result.
func (v *View) GossipKey() *clusterpb.GossipKey { return v.gossipKey }

// RemovedCount returns how many nodes have ever been barred. Departed ones do not count.
func (v *View) RemovedCount() int { return v.removed.Len() }

// putAuthority begins a rotation from the current CA, or finishes the one that has begun.
func (tx txn) putAuthority(chain [][]byte) *clusterpb.Refusal {
	if len(chain) == 0 {
		return invalid("a CA needs a certificate")
	}
	old := tx.authority.GetChain()
	finishes := len(chain) == 1
	if finishes != tx.RotatingCA() || old != nil && !bytes.Equal(old[len(old)/2], chain[len(chain)-1]) {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_CONFLICT, "another request has changed the CA; see `covey status`")
	}
	tx.authority = &clusterpb.Authority{Chain: chain, ChangedUnixMs: tx.timeMs}
	return nil
}

func (tx txn) useGossipKey(key *clusterpb.GossipKey) *clusterpb.Refusal {
	if len(key.GetFingerprint()) != FingerprintSize || int(key.GetRemoved()) != tx.RemovedCount() {
		return invalid("a gossip key needs a fingerprint, and must be newer than the last removal of a node")
	}
	tx.gossipKey = key
	return nil
}
