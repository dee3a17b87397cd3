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

// SignRenewal signs a renewal request with the old key to prove that it comes from this
// node. It works with an expired certificate, so a node recovers unaided from a long
// downtime.
func (i *Identity) SignRenewal(request []byte) ([]byte, error) {
	sum := renewalDigest(request)
	signature, err := i.key.Sign(rand.Reader, sum, crypto.SHA256)
	if err != nil {
		return nil, fmt.Errorf("sign renewal: %w", err)
	}
	return signature, nil
}

// VerifyRenewal returns the node that signed a renewal request. The certificate may
// have expired. The caller must check that the node is still a member.
func (a *Authority) VerifyRenewal(request, certificate, signature []byte) (state.NodeID, error) {
	leaf, err := x509.ParseCertificate(certificate)
	if err != nil {
		return "", fmt.Errorf("%w: %w", ErrBadRequest, err)
	}
	node, err := a.Verify(leaf, time.Time{})
	if err != nil {
		return "", err
	}
	public, ok := leaf.PublicKey.(*ecdsa.PublicKey)
	if !ok || !ecdsa.VerifyASN1(public, renewalDigest(request), signature) {
		return "", fmt.Errorf("%w: renewal is not signed by the old key", ErrBadRequest)
	}
	return node, nil
}

// renewalDigest hashes a request with a prefix for domain separation.
func renewalDigest(request []byte) []byte {
	h := sha256.New()
	h.Write([]byte("covey certificate renewal\x00"))
	h.Write(request)
	return h.Sum(nil)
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
	if !ok || node == "" || uri.Host == "" || strings.Contains(node, "/") {
		return "", "", ErrNotOurs
	}
	return state.ClusterID(uri.Host), state.NodeID(node), nil
}

// DeriveNodeID returns a UUID derived from the hash of a node's first key. Tying the ID
// to the key stops the holder of a join token from requesting an existing member's
// certificate. The ID stays the same when the key is later rotated.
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

// CheckNodeID verifies a new node's signing request and checks that its ID was derived
// from the key. It returns ErrBadRequest otherwise.
func CheckNodeID(request []byte, node state.NodeID) error {
	csr, err := x509.ParseCertificateRequest(request)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrBadRequest, err)
	}
	if err := csr.CheckSignature(); err != nil {
		return fmt.Errorf("%w: %w", ErrBadRequest, err)
	}
	public, ok := csr.PublicKey.(*ecdsa.PublicKey)
	if !ok {
		return fmt.Errorf("%w: key is not ECDSA", ErrBadRequest)
	}
	want, err := DeriveNodeID(public)
	if err != nil {
		return err
	}
	if want != node {
		return fmt.Errorf("%w: node id %s does not match the key", ErrBadRequest, node)
	}
	return nil
}
