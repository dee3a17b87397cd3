package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/covey-dev/covey/cluster/state"
)

// uriScheme is the scheme of a node URI: covey://CLUSTER/node/ID.
const uriScheme = "covey"

// Identity is a node's private key with the certificate issued for it. It is
// immutable and safe for concurrent use.
type Identity struct {
	key  *ecdsa.PrivateKey
	leaf *x509.Certificate
	node state.NodeID
}

// NewKey generates a private key for a node.
func NewKey() (*ecdsa.PrivateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate node key: %w", err)
	}
	return key, nil
}

// NewRequest returns a signing request for key in DER.
func NewRequest(key *ecdsa.PrivateKey, node state.NodeID) ([]byte, error) {
	template := &x509.CertificateRequest{Subject: pkix.Name{CommonName: string(node)}}
	der, err := x509.CreateCertificateRequest(rand.Reader, template, key)
	if err != nil {
		return nil, fmt.Errorf("create certificate request: %w", err)
	}
	return der, nil
}

// NewIdentity pairs a key with its DER certificate. The certificate must match the key
// and contain a node ID.
func NewIdentity(key *ecdsa.PrivateKey, der []byte) (*Identity, error) {
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("parse node certificate: %w", err)
	}
	if !key.PublicKey.Equal(leaf.PublicKey) {
		return nil, fmt.Errorf("parse node certificate: %w: key mismatch", ErrNotOurs)
	}
	_, node, err := identity(leaf)
	if err != nil {
		return nil, err
	}
	return &Identity{key: key, leaf: leaf, node: node}, nil
}

// Node returns the node ID in the certificate.
func (i *Identity) Node() state.NodeID { return i.node }

// Certificate returns the certificate in DER. Callers must not modify it.
func (i *Identity) Certificate() []byte { return i.leaf.Raw }

// Expires returns the certificate's expiry time.
func (i *Identity) Expires() time.Time { return i.leaf.NotAfter }

// RenewAt returns when renewal is due: after two thirds of the lifetime, which leaves
// ten days for retries.
func (i *Identity) RenewAt() time.Time {
	return i.leaf.NotAfter.Add(-CertificateLifetime / 3)
}

// Leaf returns the parsed certificate. Callers must not modify it.
func (i *Identity) Leaf() *x509.Certificate { return i.leaf }

// Request returns a signing request for the node's key, which never changes.
func (i *Identity) Request() ([]byte, error) { return NewRequest(i.key, i.node) }

// Renewed returns the identity with another certificate for the same key.
func (i *Identity) Renewed(der []byte) (*Identity, error) { return NewIdentity(i.key, der) }

// Attest signs a statement of this node, and returns its public key in PKIX DER too.
func (i *Identity) Attest(statement string) (publicKey, signature []byte, err error) {
	signature, err = ecdsa.SignASN1(rand.Reader, i.key, statementDigest(statement))
	return i.leaf.RawSubjectPublicKeyInfo, signature, err
}

// Attested reports whether a node has signed a statement.
func Attested(node state.NodeID, statement string, publicKey, signature []byte) bool {
	public, err := x509.ParsePKIXPublicKey(publicKey)
	return err == nil && owns(node, public) && signed(public, statement, signature)
}

// SignRemoval states that a node was removed. Without the CA key it returns ErrNoAuthority.
func (a *Authority) SignRemoval(node state.NodeID) ([]byte, error) {
	if a.key == nil {
		return nil, ErrNoAuthority
	}
	return ecdsa.SignASN1(rand.Reader, a.key, statementDigest("removed "+string(node)))
}

// VerifyRemoval checks the result of SignRemoval.
func (a *Authority) VerifyRemoval(node state.NodeID, signature []byte) bool {
	return signed(a.cert.PublicKey, "removed "+string(node), signature)
}

func signed(key crypto.PublicKey, statement string, signature []byte) bool {
	public, ok := key.(*ecdsa.PublicKey)
	return ok && ecdsa.VerifyASN1(public, statementDigest(statement), signature)
}

// statementDigest has a prefix, so that a statement cannot pass for anything else that a key signs.
func statementDigest(statement string) []byte {
	sum := sha256.Sum256([]byte("covey statement\x00" + statement))
	return sum[:]
}

// nodeURI returns the URI that identifies a node in its certificate.
func nodeURI(cluster state.ClusterID, node state.NodeID) *url.URL {
	return &url.URL{Scheme: uriScheme, Host: string(cluster), Path: "/node/" + string(node)}
}

// identity extracts the cluster and node IDs from a certificate.
func identity(leaf *x509.Certificate) (state.ClusterID, state.NodeID, error) {
	if len(leaf.URIs) != 1 || leaf.URIs[0].Scheme != uriScheme {
		return "", "", ErrNotOurs
	}
	uri := leaf.URIs[0]
	node, ok := strings.CutPrefix(uri.Path, "/node/")
	unnamed := node == "" || uri.Host == ""
	if !ok || unnamed || strings.Contains(node, "/") {
		return "", "", ErrNotOurs
	}
	return state.ClusterID(uri.Host), state.NodeID(node), nil
}

// DeriveNodeID returns a UUID made of 122 bits of the hash of a node's key. To list
// the ID is therefore to list the key.
func DeriveNodeID(key *ecdsa.PublicKey) (state.NodeID, error) {
	der, err := x509.MarshalPKIXPublicKey(key)
	if err != nil {
		return "", fmt.Errorf("derive node id: %w", err)
	}
	sum := sha256.Sum256(append([]byte("covey node id\x00"), der...))
	var id uuid.UUID
	copy(id[:], sum[:])
	id[6] = id[6]&0x0f | 0x80 // Version 8: custom.
	id[8] = id[8]&0x3f | 0x80 // Variant of RFC 9562.
	return state.NodeID(id.String()), nil
}

// owns reports whether a node's ID derives from a key.
func owns(node state.NodeID, key crypto.PublicKey) bool {
	public, ok := key.(*ecdsa.PublicKey)
	if !ok {
		return false
	}
	derived, err := DeriveNodeID(public)
	return err == nil && derived == node
}

// Requester returns the node whose key has signed a signing request, or ErrBadRequest.
func Requester(request []byte) (state.NodeID, error) {
	public, err := requestedKey(request)
	if err != nil {
		return "", err
	}
	return DeriveNodeID(public)
}
