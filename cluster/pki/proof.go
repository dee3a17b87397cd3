package pki

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"fmt"

	"github.com/covey-dev/covey/cluster/state"
)

// Prove returns proof that a node has the CA key, or nil if it does not. The proof names the node,
// so another one cannot pass it on as its own.
func (a *Authority) Prove(node state.NodeID, challenge []byte) []byte {
	if a.key == nil || len(challenge) == 0 {
		return nil
	}
	proof, _ := ecdsa.SignASN1(rand.Reader, a.key, proofDigest(node, challenge)) // nil proves nothing
	return proof
}

// VerifyProof checks the output of Prove.
func (a *Authority) VerifyProof(node state.NodeID, challenge, proof []byte) bool {
	public, ok := a.cert.PublicKey.(*ecdsa.PublicKey)
	return ok && ecdsa.VerifyASN1(public, proofDigest(node, challenge), proof)
}

// proofDigest has a prefix that no certificate starts with.
func proofDigest(node state.NodeID, challenge []byte) []byte {
	sum := sha256.Sum256(fmt.Appendf(nil, "covey key holder\x00%q%s", node, challenge))
	return sum[:]
}
