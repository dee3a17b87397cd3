package pki

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"time"

	"github.com/covey-dev/covey/cluster/state"
)

const (
	// CertificateLifetime is how long a node's certificate is valid.
	CertificateLifetime = 30 * 24 * time.Hour

	// validFrom is the start of every certificate's validity, in Unix seconds. A later
	// start would protect nothing, and would lock out nodes whose clocks are behind.
	validFrom = 0

	// neverExpires is the CA's expiry time (RFC 5280, 4.1.2.5), because replacing the CA
	// takes an operator, who must update the clients.
	neverExpires = 253402300799
)

// Authority is a cluster's certificate authority. It is immutable and safe for
// concurrent use. Without its private key it can only verify.
type Authority struct {
	cluster state.ClusterID
	cert    *x509.Certificate
	chain   []*x509.Certificate // See Chain.
	pool    *x509.CertPool      // Contains cert and, during a rotation, its predecessor.
	key     *ecdsa.PrivateKey   // Nil on nodes that may not sign.
}

// NewAuthority creates the CA for a new cluster.
func NewAuthority(cluster state.ClusterID) (*Authority, error) { return createAuthority(cluster, 1) }

// createAuthority puts the generation into the subject, by which verifiers tell CAs apart.
func createAuthority(cluster state.ClusterID, generation int) (*Authority, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate authority key: %w", err)
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "covey cluster", SerialNumber: string(cluster), OrganizationalUnit: []string{strconv.Itoa(generation)}},
		URIs:    []*url.URL{{Scheme: uriScheme, Host: string(cluster)}},
		// Far in the past, to tolerate any clock error.
		NotBefore:             time.Unix(validFrom, 0),
		NotAfter:              time.Unix(neverExpires, 0),
		KeyUsage:              x509.KeyUsageCertSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLen:            1, // for its successor
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		return nil, fmt.Errorf("create authority certificate: %w", err)
	}
	a, err := ParseAuthority(der)
	if err != nil {
		return nil, err
	}
	return a.withKeyFrom(key), nil
}

// ParseAuthority parses the result of Chain. The CA can only verify.
func ParseAuthority(chain ...[]byte) (*Authority, error) {
	if len(chain) != 1 && len(chain) != 3 {
		return nil, fmt.Errorf("parse authority: %d certificates: %w", len(chain), ErrWrongCA)
	}
	a := &Authority{pool: x509.NewCertPool()}
	for i, der := range chain {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, fmt.Errorf("parse authority certificate: %w", err)
		}
		unnamed := len(cert.URIs) != 1 || cert.URIs[0].Scheme != uriScheme || cert.URIs[0].Host == ""
		if !cert.IsCA || unnamed {
			return nil, fmt.Errorf("parse authority certificate: %w", ErrWrongCA)
		}
		a.chain = append(a.chain, cert)
		if i >= len(chain)/2 {
			a.pool.AddCert(cert)
		}
	}
	a.cert = a.chain[len(chain)/2]
	// Otherwise any node that answers a join could put its own CA beside the token's.
	if cross := a.chain[0]; len(chain) == 3 && (cross.CheckSignatureFrom(a.chain[2]) != nil || !bytes.Equal(cross.RawSubjectPublicKeyInfo, a.cert.RawSubjectPublicKeyInfo)) {
		return nil, fmt.Errorf("parse authority: the old CA has not signed the new one: %w", ErrWrongCA)
	}
	a.cluster = state.ClusterID(a.cert.URIs[0].Host)
	return a, nil
}

// Cluster returns the ID of the CA's cluster.
func (a *Authority) Cluster() state.ClusterID { return a.cluster }

// Certificate returns the CA certificate in DER. Callers must not modify it.
func (a *Authority) Certificate() []byte { return a.cert.Raw }

// Hash returns the hex SHA-256 of the certificate, as used in join tokens.
func (a *Authority) Hash() string { return hash(a.cert.Raw) }

// CanSign reports whether the private key is available.
func (a *Authority) CanSign() bool { return a.key != nil }

// WithoutKey returns a copy that can only verify.
func (a *Authority) WithoutKey() *Authority { return a.withKeyFrom() }

// withKeyFrom returns a copy that can sign if one of keys is the CA's.
func (a *Authority) withKeyFrom(keys ...*ecdsa.PrivateKey) *Authority {
	next := *a
	next.key = nil
	for _, key := range keys {
		if key.PublicKey.Equal(a.cert.PublicKey) {
			next.key = key
		}
	}
	return &next
}

// Sign issues a certificate for node. It uses only the public key from the request and
// ignores any names, so a node cannot claim another identity. Without the CA key it
// returns ErrNoAuthority.
func (a *Authority) Sign(request []byte, node state.NodeID, now time.Time) ([]byte, error) {
	if a.key == nil {
		return nil, ErrNoAuthority
	}
	public, err := requestedKey(request)
	if err != nil {
		return nil, err
	}
	if node == "" {
		return nil, fmt.Errorf("%w: no node id", ErrBadRequest)
	}
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: string(node)},
		URIs:        []*url.URL{nodeURI(a.cluster, node)},
		NotBefore:   time.Unix(validFrom, 0),
		NotAfter:    now.Add(CertificateLifetime),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, public, a.key)
	if err != nil {
		return nil, fmt.Errorf("sign certificate: %w", err)
	}
	return der, nil
}

// Verify checks that leaf was issued by this CA and is valid at now, and returns its
// node ID. A zero now skips the validity check.
func (a *Authority) Verify(leaf *x509.Certificate, now time.Time, intermediates ...*x509.Certificate) (state.NodeID, error) {
	between := x509.NewCertPool()
	for _, cert := range intermediates {
		between.AddCert(cert)
	}
	if now.IsZero() {
		now = leaf.NotBefore.Add(time.Second)
	}
	_, err := leaf.Verify(x509.VerifyOptions{
		Roots:         a.pool,
		Intermediates: between,
		CurrentTime:   now,
		KeyUsages:     []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	})
	if _, unknown := errors.AsType[x509.UnknownAuthorityError](err); unknown {
		return "", fmt.Errorf("verify certificate: %w", ErrWrongCA)
	}
	if err != nil {
		return "", fmt.Errorf("verify certificate: %w", err)
	}
	cluster, node, err := identity(leaf)
	if err != nil {
		return "", err
	}
	if cluster != a.cluster {
		return "", fmt.Errorf("verify certificate: %w", ErrNotOurs)
	}
	return node, nil
}

// requestedKey returns the key of a signing request, which must be signed with it.
func requestedKey(request []byte) (*ecdsa.PublicKey, error) {
	csr, err := x509.ParseCertificateRequest(request)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBadRequest, err)
	}
	public, ok := csr.PublicKey.(*ecdsa.PublicKey)
	if !ok || public.Curve != elliptic.P256() {
		return nil, fmt.Errorf("%w: key is not ECDSA P-256", ErrBadRequest)
	}
	if err := csr.CheckSignature(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBadRequest, err)
	}
	return public, nil
}

// hash returns the hex SHA-256 of a DER certificate.
func hash(der []byte) string {
	sum := sha256.Sum256(der)
	return hex.EncodeToString(sum[:])
}
