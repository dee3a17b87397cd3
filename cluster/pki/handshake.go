package pki

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"net"
	"regexp"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/state"
)

// TLS returns the base configuration for the peer port, with this node's certificate,
// the CA and the given clock. Call it for each handshake, so that a renewed certificate
// takes effect immediately.
//
// The chain includes the CA certificate, so that a joining machine can check it against
// the hash in its token.
func (c *Credentials) TLS(now func() time.Time) *tls.Config {
	c.mu.RLock()
	identity := c.identity
	authority := c.authority
	c.mu.RUnlock()
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		Time:       now,
		RootCAs:    authority.pool,
		Certificates: []tls.Certificate{{
			Certificate: append([][]byte{identity.leaf.Raw}, authority.Chain()...),
			PrivateKey:  identity.key,
			Leaf:        identity.leaf,
		}},
	}
}

// Identify returns the node ID in a certificate, without checking who signed it. It rejects
// certificates from other clusters, and those for another key than the ID derives from.
func (c *Credentials) Identify(leaf *x509.Certificate) (state.NodeID, error) {
	cluster, node, err := identity(leaf)
	if err != nil {
		return "", err
	}
	if cluster != c.Authority().Cluster() {
		return "", ErrNotOurs
	}
	if !owns(node, leaf.PublicKey) {
		return "", fmt.Errorf("%w: the key is not that of node %s", ErrNotOurs, node)
	}
	return node, nil
}

// JoinClientConfig returns the configuration for a machine that has only a join token.
// The server must present the CA certificate with the given
// hash and a node certificate issued by it. Otherwise the handshake fails before any
// secret is sent.
//
// Validity periods are not checked, because a joining machine's clock may be wrong.
func JoinClientConfig(caHash string, cluster state.ClusterID, proto string) *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		NextProtos:         []string{proto},
		InsecureSkipVerify: true, // VerifyConnection pins the authority instead.
		VerifyConnection: func(s tls.ConnectionState) error {
			authority, err := pinnedAuthority(s.PeerCertificates, caHash)
			if err != nil {
				return err
			}
			if authority.Cluster() != cluster {
				return ErrWrongCA
			}
			_, err = authority.Verify(s.PeerCertificates[0], time.Time{}, s.PeerCertificates[1:]...)
			return err
		},
	}
}

// pinnedAuthority finds the CA with the given hash in the chain.
func pinnedAuthority(chain []*x509.Certificate, caHash string) (*Authority, error) {
	for _, cert := range chain[min(1, len(chain)):] {
		if hash(cert.Raw) == caHash {
			return ParseAuthority(cert.Raw)
		}
	}
	return nil, ErrWrongCA
}

// tokenPrefix marks a token that includes the CA hash, as in k3s. Without the hash, a
// joining machine would have to trust any server.
const tokenPrefix = "K10"

// JoinToken holds everything a machine needs to join: addresses to contact, the CA hash
// to authenticate them, and a credential. Its lifetime and use count are kept in the
// replicated state.
type JoinToken struct {
	CAHash    string // SHA-256 of the authority's certificate, in hex.
	Cluster   state.ClusterID
	ID        state.TokenID
	Secret    string
	Addresses []string // Peer addresses, host:port, in the order to try.
}

// tokenPattern matches the fields of a token.
var tokenPattern = regexp.MustCompile(
	`^K10([0-9a-f]{64})::([0-9A-Za-z-]{1,64}):([0-9A-Za-z_-]{1,64})\.([0-9A-Za-z_-]{16,128})@(.+)$`)

// String formats the token as
// K10<hash>::<cluster>:<id>.<secret>@<address>[,<address>...].
func (t JoinToken) String() string {
	return fmt.Sprintf("%s%s::%s:%s.%s@%s", tokenPrefix, t.CAHash, t.Cluster, t.ID, t.Secret,
		strings.Join(t.Addresses, ","))
}

// ParseJoinToken parses the output of String. It returns ErrBadToken for malformed
// input.
func ParseJoinToken(text string) (JoinToken, error) {
	parts := tokenPattern.FindStringSubmatch(strings.TrimSpace(text))
	if parts == nil {
		return JoinToken{}, ErrBadToken
	}
	t := JoinToken{
		CAHash: parts[1], Cluster: state.ClusterID(parts[2]),
		ID: state.TokenID(parts[3]), Secret: parts[4],
	}
	for address := range strings.SplitSeq(parts[5], ",") {
		host, port, err := net.SplitHostPort(address)
		incomplete := host == "" || port == ""
		if err != nil || incomplete || strings.ContainsAny(address, " \t\n") {
			return JoinToken{}, fmt.Errorf("%w: address %q", ErrBadToken, address)
		}
		t.Addresses = append(t.Addresses, address)
	}
	return t, nil
}

// NewSecret returns 256 random bits as shell-safe text.
func NewSecret() string {
	var b [32]byte
	// Read never returns an error; it crashes the program instead.
	_, _ = rand.Read(b[:])
	return base64.RawURLEncoding.EncodeToString(b[:])
}
