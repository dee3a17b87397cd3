package keys

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/fsync"
)

const (
	// apiKeyFile caches the API's key and certificate in the data directory, so that a node
	// can restart while no voter is reachable.
	apiKeyFile = "api.key"
	// apiCertificateCheck is how soon a node notices new addresses or a due renewal.
	apiCertificateCheck = time.Minute
	// apiCertificateWait is how long a handshake waits for a new node's first certificate.
	apiCertificateWait = 5 * time.Second
)

// dnsName matches the lower-case host names that a certificate can hold.
var dnsName = sync.OnceValue(func() *regexp.Regexp { // slow to compile, and every sandbox starts this binary
	return regexp.MustCompile(`^(\*\.)?[a-z0-9_-]{1,63}(\.[a-z0-9_-]{1,63})*$`)
})

// APICertificate is the certificate that the cluster's CA issues for this node's API. It is
// safe for concurrent use.
type APICertificate struct {
	vault   *Vault
	path    string
	hosts   func() []string
	current atomic.Pointer[tls.Certificate]
	first   chan struct{} // closed once current is set
}

// NewAPICertificate returns a certificate that [APICertificate.Run] obtains and caches in dataDir.
// hosts returns the names and addresses by which clients may reach this node, the most important first.
func NewAPICertificate(v *Vault, dataDir string, hosts func() []string) *APICertificate {
	return &APICertificate{vault: v, path: filepath.Join(dataDir, apiKeyFile), hosts: hosts, first: make(chan struct{})}
}

// Get implements tls.Config.GetCertificate.
func (c *APICertificate) Get(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	select {
	case <-c.first:
		return c.current.Load(), nil
	case <-time.After(apiCertificateWait):
		return nil, errors.New("no voter has issued this node's certificate yet")
	}
}

// set installs a PEM key and chain, if they match and come from the CA or, during a rotation, its predecessor.
func (c *APICertificate) set(text []byte, ca *pki.Authority) error {
	cert, err := tls.X509KeyPair(text, text)
	if err != nil {
		return fmt.Errorf("parse api certificate: %w", err)
	}
	if !ca.Signed(cert.Leaf) {
		return fmt.Errorf("check api certificate: %w", pki.ErrWrongCA)
	}
	if c.current.Swap(&cert) == nil {
		close(c.first)
	}
	return nil
}

// from reports whether the certificate and its chain are those of a CA.
func (c *APICertificate) from(ca *pki.Authority) bool {
	cert := c.current.Load()
	return cert != nil && ca.Issued(cert.Leaf) && slices.EqualFunc(cert.Certificate[1:], ca.Chain(), bytes.Equal)
}

// due reports whether the certificate is missing, has another CA or other names, or is two thirds
// through its lifetime.
func (c *APICertificate) due(ca *pki.Authority, names []string, now time.Time) bool {
	if !c.from(ca) {
		return true
	}
	cert := c.current.Load()
	has := slices.Clone(cert.Leaf.DNSNames)
	for _, ip := range cert.Leaf.IPAddresses {
		has = append(has, ip.String())
	}
	slices.Sort(has)
	return !slices.Equal(has, names) || cert.Leaf.NotAfter.Sub(now) < pki.CertificateLifetime/3
}

// names returns the sorted names that the certificate needs.
func (c *APICertificate) names() (names []string) {
	for _, name := range c.hosts() {
		name = CertificateName(name)
		if name != "" && !slices.Contains(names, name) && len(names) < pki.MaxServerNames {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// CertificateName returns the canonical form of a host name or address, or "" if a
// certificate cannot hold it.
func CertificateName(name string) string {
	switch ip, name := net.ParseIP(name), strings.ToLower(name); {
	case ip != nil && !ip.IsUnspecified():
		return ip.String()
	case ip == nil && dnsName().MatchString(name):
		return name
	}
	return ""
}

// Run keeps the API's certificate current until ctx is done. The previous
// one stays in use while no voter responds.
func (c *APICertificate) Run(ctx context.Context) error {
	if text, err := os.ReadFile(c.path); err == nil {
		_ = c.set(text, c.vault.cluster.Authority()) // a damaged file is replaced
	}
	const minBackoff, warnAfter = 50 * time.Millisecond, 8 // a new node first has to learn of the voters
	for failures := 0; ; {
		wait := apiCertificateCheck
		ca := c.vault.cluster.Authority()
		if names := c.names(); c.due(ca, names, c.vault.cluster.Clock().Now()) {
			if err := c.issue(ctx, ca, names); err == nil {
				failures = 0
			} else {
				wait = backoff.Delay(minBackoff, apiCertificateWait, min(failures, warnAfter))
				failures++
				if failures == warnAfter {
					c.vault.log.Warn().Err(err).Msg("cannot get a certificate for the api")
				}
			}
		}
		if !c.sleep(ctx, wait, ca) {
			return nil
		}
	}
}

// sleep is backoff.Sleep, but ends early once the CA is no longer the given one.
func (c *APICertificate) sleep(ctx context.Context, wait time.Duration, ca *pki.Authority) bool {
	for over := time.After(wait); ; {
		changed := c.vault.cluster.Changed()
		if c.vault.cluster.Authority() != ca {
			return ctx.Err() == nil
		}
		select {
		case <-changed:
		case <-over:
			return true
		case <-ctx.Done():
			return false
		}
	}
}

// issue gets a certificate for a new key, installs it and stores it.
func (c *APICertificate) issue(ctx context.Context, ca *pki.Authority, names []string) error {
	key, err := pki.NewKey()
	if err != nil {
		return err
	}
	public, publicErr := x509.MarshalPKIXPublicKey(key.Public())
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err := errors.Join(err, publicErr); err != nil {
		return fmt.Errorf("encode api key: %w", err)
	}
	der, err := askKeyHolder(ctx, c.vault, c.vault.signServer, serverRequest{public, names})
	if err != nil {
		return err
	}
	// The chain includes the CA, for clients that know only its hash.
	text := encodePEM("PRIVATE KEY", private)
	for _, cert := range append([][]byte{der}, ca.Chain()...) {
		text = append(text, encodePEM("CERTIFICATE", cert)...)
	}
	if err := c.set(text, ca); err != nil {
		return err
	}
	c.vault.log.Info().Strs("names", names).Msg("api certificate issued")
	if err := fsync.WriteFile(c.path, text); err != nil {
		c.vault.log.Warn().Err(err).Msg("the api certificate will not survive a restart")
	}
	if !c.from(ca) {
		return fmt.Errorf("the voter has yet to learn of the new CA: %w", pki.ErrWrongCA)
	}
	return nil
}

// serverRequest asks for the certificate of a public key in PKIX DER, for host names and addresses.
type serverRequest struct {
	PublicKey []byte
	Names     []string
}

func (v *Vault) signServerHere(_ context.Context, req serverRequest) ([]byte, error) {
	return v.cluster.Authority().SignServer(req.PublicKey, req.Names, v.cluster.Clock().Now())
}

func encodePEM(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}
