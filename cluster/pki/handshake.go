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

// TLS returns the base of every configuration on the peer port: this node's
// certificate and the authority to check others against, by the given clock. It
// is built anew for each handshake, so a renewed certificate counts at once.
//
// The authority's certificate is sent along: a machine that holds only a join
// token compares its hash.
func (c *Credentials) TLS(now func() time.Time) *tls.Config {
	c.mu.RLock()
	identity, authority := c.identity, c.authority
	c.mu.RUnlock()
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		Time:       now,
		RootCAs:    authority.pool,
		Certificates: []tls.Certificate{{
			Certificate: [][]byte{identity.leaf.Raw, authority.cert.Raw},
			PrivateKey:  identity.key,
			Leaf:        identity.leaf,
		}},
	}
}

// Identify returns the node that a certificate names, whose chain was verified
// before. It refuses certificates that name no node of this cluster.
func (c *Credentials) Identify(leaf *x509.Certificate) (state.NodeID, error) {
	cluster, node, err := identity(leaf)
	if err != nil {
		return "", err
	}
	if cluster != c.Authority().Cluster() {
		return "", ErrNotOurs
	}
	return node, nil
}

// JoinClientConfig returns the configuration for a machine that has only a join
// token, or whose own certificate has expired: the other end must present the
// authority's certificate with the given hash and be a node of the cluster by
// it. The handshake fails before anything secret is sent.
//
// The certificates' dates are not checked: a joining machine's clock may be
// wrong, and members that were all off for a month still renew from each other.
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
			_, err = authority.Verify(s.PeerCertificates[0], time.Time{})
			return err
		},
	}
}

// pinnedAuthority finds the authority with the given hash behind the leaf.
func pinnedAuthority(chain []*x509.Certificate, caHash string) (*Authority, error) {
	for _, cert := range chain[min(1, len(chain)):] {
		if hash(cert.Raw) == caHash {
			return ParseAuthority(cert.Raw, nil)
		}
	}
	return nil, ErrWrongCA
}

// tokenPrefix marks the full form, after k3s: a token without the authority's
// hash would make its bearer trust whoever answers.
const tokenPrefix = "K10"

// JoinToken is what a new machine needs to join: whom to call, how to
// recognise them, and the credential that they ask for. Lifetime and number
// of uses belong to the credential and are kept in the replicated state.
type JoinToken struct {
	CAHash    string // SHA-256 of the authority's certificate, in hex.
	Cluster   state.ClusterID
	ID        state.TokenID
	Secret    string
	Addresses []string // Peer addresses, host:port, in the order to try.
}

// tokenPattern takes a token apart. It is never changed.
var tokenPattern = regexp.MustCompile(
	`^K10([0-9a-f]{64})::([0-9A-Za-z-]{1,64}):([0-9A-Za-z_-]{1,64})\.([0-9A-Za-z_-]{16,128})@(.+)$`)

// String returns the token as operators pass it on:
// K10<hash>::<cluster>:<id>.<secret>@<address>[,<address>...].
func (t JoinToken) String() string {
	return fmt.Sprintf("%s%s::%s:%s.%s@%s", tokenPrefix, t.CAHash, t.Cluster, t.ID, t.Secret,
		strings.Join(t.Addresses, ","))
}

// ParseJoinToken reads what String wrote; anything else is ErrBadToken.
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
		if err != nil || host == "" || port == "" || strings.ContainsAny(address, " \t\n") {
			return JoinToken{}, fmt.Errorf("%w: address %q", ErrBadToken, address)
		}
		t.Addresses = append(t.Addresses, address)
	}
	return t, nil
}

// NewSecret returns 256 random bits as text without characters that a shell
// would interpret.
func NewSecret() string {
	var b [32]byte
	// Read never fails: it ends the program where the kernel has no randomness.
	_, _ = rand.Read(b[:])
	return base64.RawURLEncoding.EncodeToString(b[:])
}
