package node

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
	"github.com/covey-dev/covey/node/nodepb"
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

// apiCertificate is the certificate that the cluster's CA issues for this node's API.
type apiCertificate struct {
	current atomic.Pointer[tls.Certificate]
	first   chan struct{} // closed once current is set
}

// get implements tls.Config.GetCertificate.
func (c *apiCertificate) get(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	select {
	case <-c.first:
		return c.current.Load(), nil
	case <-time.After(apiCertificateWait):
		return nil, errors.New("no voter has issued this node's certificate yet")
	}
}

// set installs a PEM key and chain, if they match and come from the given CA.
func (c *apiCertificate) set(text, ca []byte) error {
	cert, err := tls.X509KeyPair(text, text)
	if err != nil {
		return fmt.Errorf("parse api certificate: %w", err)
	}
	root, err := x509.ParseCertificate(ca)
	if err != nil || !bytes.Equal(cert.Certificate[len(cert.Certificate)-1], ca) || cert.Leaf.CheckSignatureFrom(root) != nil {
		return fmt.Errorf("check api certificate: %w", pki.ErrWrongCA)
	}
	if c.current.Swap(&cert) == nil {
		close(c.first)
	}
	return nil
}

// due reports whether the certificate is missing, has other names, or is two thirds through
// its lifetime.
func (c *apiCertificate) due(names []string, now time.Time) bool {
	cert := c.current.Load()
	if cert == nil {
		return true
	}
	has := slices.Clone(cert.Leaf.DNSNames)
	for _, ip := range cert.Leaf.IPAddresses {
		has = append(has, ip.String())
	}
	slices.Sort(has)
	return !slices.Equal(has, names) || cert.Leaf.NotAfter.Sub(now) < pki.CertificateLifetime/3
}

// apiNames returns the sorted names and addresses by which clients may reach this node.
func (n *Node) apiNames() (names []string) {
	hostname, _ := os.Hostname() // the other names remain
	bound, _, _ := net.SplitHostPort(n.listener.Addr().String())
	all := append(slices.Clone(n.cfg.TLSNames), n.cfg.Advertise, bound, n.cfg.Name, hostname, "localhost", "127.0.0.1", "::1")
	for _, ip := range interfaceAddresses() {
		if ip.IsGlobalUnicast() {
			all = append(all, ip.String())
		}
	}
	for _, name := range all {
		if name = certificateName(name); name != "" && !slices.Contains(names, name) && len(names) < pki.MaxServerNames {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// certificateName returns the canonical form of a host name or address, or "" if a
// certificate cannot hold it.
func certificateName(name string) string {
	switch ip, name := net.ParseIP(name), strings.ToLower(name); {
	case ip != nil && !ip.IsUnspecified():
		return ip.String()
	case ip == nil && dnsName().MatchString(name):
		return name
	}
	return ""
}

// renewAPICertificate keeps the API's certificate current until ctx is done. The previous
// one stays in use while no voter responds.
func (n *Node) renewAPICertificate(ctx context.Context) error {
	if n.cfg.TLSCert != "" {
		return nil
	}
	path := filepath.Join(n.cfg.DataDir, apiKeyFile)
	if text, err := os.ReadFile(path); err == nil {
		_ = n.apiCertificate.set(text, n.cluster.Authority().Certificate()) // a damaged file is replaced
	}
	const minBackoff, warnAfter = 50 * time.Millisecond, 8 // a new node first has to learn of the voters
	for failures := 0; ; {
		wait := apiCertificateCheck
		if names := n.apiNames(); n.apiCertificate.due(names, n.cfg.Clock.Now()) {
			if err := n.issueAPICertificate(ctx, names, path); err == nil {
				failures = 0
			} else {
				wait = backoff.Delay(minBackoff, apiCertificateWait, min(failures, warnAfter))
				if failures++; failures == warnAfter {
					n.log.Warn().Err(err).Msg("cannot get a certificate for the api")
				}
			}
		}
		if !backoff.Sleep(ctx, wait) {
			return nil
		}
	}
}

// issueAPICertificate gets a certificate for a new key, installs it and stores it at path.
func (n *Node) issueAPICertificate(ctx context.Context, names []string, path string) error {
	key, err := pki.NewKey()
	if err != nil {
		return err
	}
	public, publicErr := x509.MarshalPKIXPublicKey(key.Public())
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err := errors.Join(err, publicErr); err != nil {
		return fmt.Errorf("encode api key: %w", err)
	}
	req := &nodepb.SignServerRequest{PublicKey: public, Names: names}
	reply, err := (&keyServer{node: n}).SignServer(ctx, req)
	if errors.Is(err, pki.ErrNoAuthority) {
		err = vault{n}.askVoters(ctx, func(ctx context.Context, voter nodepb.KeysClient) (_ bool, err error) {
			reply, err = voter.SignServer(ctx, req)
			return err == nil, err
		})
	}
	if err != nil {
		return err
	}
	// The chain includes the CA, for clients that know only its hash.
	ca := n.cluster.Authority().Certificate()
	text := slices.Concat(encodePEM("PRIVATE KEY", private), encodePEM("CERTIFICATE", reply.GetCertificate()), encodePEM("CERTIFICATE", ca))
	if err := n.apiCertificate.set(text, ca); err != nil {
		return err
	}
	n.log.Info().Strs("names", names).Msg("api certificate issued")
	if err := fsync.WriteFile(path, text); err != nil {
		n.log.Warn().Err(err).Msg("the api certificate will not survive a restart")
	}
	return nil
}

// SignServer implements nodepb.KeysServer.
func (s *keyServer) SignServer(_ context.Context, req *nodepb.SignServerRequest) (*nodepb.SignServerReply, error) {
	der, err := s.node.cluster.Authority().SignServer(req.GetPublicKey(), req.GetNames(), s.node.cfg.Clock.Now())
	return &nodepb.SignServerReply{Certificate: der}, err
}

func encodePEM(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}
