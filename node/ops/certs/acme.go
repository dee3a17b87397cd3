package certs

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/caddyserver/certmagic"
	"go.uber.org/zap"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/textfile"
)

const (
	// LetsEncrypt is shorthand for the directory URL of Let's Encrypt.
	LetsEncrypt = "letsencrypt"
	// ChallengeProtocol is the ALPN name of the TLS-ALPN-01 challenge.
	ChallengeProtocol = "acme-tls/1"

	// orderTimeout bounds one order, which delays those of other domains.
	orderTimeout = 3 * time.Minute
)

// ACMEConfig selects a CA and the challenges that the nodes can answer.
type ACMEConfig struct {
	// Directory is the CA's directory URL, or [LetsEncrypt]. Required.
	Directory string
	// Email is the account's optional contact address.
	Email string
	// RootsFile holds the PEM certificates that verify Directory. The default is the
	// machine's.
	RootsFile string
	// Proxy is the URL of an HTTP proxy. A private CA, which has a RootsFile, bypasses it.
	Proxy string
	// HTTP and TLS enable the HTTP-01 and TLS-ALPN-01 challenges.
	HTTP, TLS bool
	// Bound is any address that this node listens on. certmagic starts its own server for
	// challenges unless it finds its address in use.
	Bound *net.TCPAddr
}

// ACME orders certificates and answers challenges. It is safe for concurrent use.
//
// It uses certmagic's issuer but not its renewal loop, which would make every node poll
// the state and compete for locks.
type ACME struct {
	store  *Store
	cache  *certmagic.Cache // required by certmagic, and always empty
	magic  *certmagic.Config
	issuer *certmagic.ACMEIssuer
	// retryGap is the least time between the retries of any two domains. Lead owns nextRetry.
	retryGap  time.Duration
	nextRetry time.Time
}

// NewACME returns an ACME client without contacting the CA. The caller must close it.
func NewACME(store *Store, cfg ACMEConfig) (*ACME, error) {
	quiet := zap.NewNop() // failures also arrive as errors
	template := certmagic.ACMEIssuer{
		CA: cfg.Directory, Email: cfg.Email, Agreed: true, Logger: quiet,
		DisableHTTPChallenge: !cfg.HTTP, DisableTLSALPNChallenge: !cfg.TLS,
		ListenHost: cfg.Bound.IP.String(), AltHTTPPort: cfg.Bound.Port, AltTLSALPNPort: cfg.Bound.Port,
	}
	switch cfg.Directory {
	case "": // certmagic would default to a public CA
		return nil, errors.New("the ACME directory is missing")
	case LetsEncrypt:
		template.CA = certmagic.LetsEncryptProductionCA
	}
	if cfg.RootsFile != "" {
		roots, err := textfile.ReadFile(cfg.RootsFile)
		if err != nil {
			return nil, fmt.Errorf("read --acme-roots: %w", err)
		}
		template.TrustedRoots = x509.NewCertPool()
		if !template.TrustedRoots.AppendCertsFromPEM(roots) {
			return nil, fmt.Errorf("--acme-roots %s contains no PEM certificate", cfg.RootsFile)
		}
	} else if cfg.Proxy != "" {
		template.HTTPProxy = func(*http.Request) (*url.URL, error) { return url.Parse(cfg.Proxy) }
	}
	a := &ACME{store: store}
	if template.CA == certmagic.LetsEncryptProductionCA {
		a.retryGap = letsEncryptRetryGap
	}
	a.cache = certmagic.NewCache(certmagic.CacheOptions{
		Logger: quiet, GetConfigForCert: func(certmagic.Certificate) (*certmagic.Config, error) { return a.magic, nil },
	})
	a.magic = certmagic.New(a.cache, certmagic.Config{Storage: storage{store.Cluster, store.Vault}, Logger: quiet})
	a.issuer = certmagic.NewACMEIssuer(a.magic, template)
	a.magic.Issuers = []certmagic.Issuer{a.issuer}
	return a, nil
}

// Close stops certmagic's background work.
func (a *ACME) Close() error {
	a.cache.Stop()
	return nil
}

// ServeChallenge responds to r if it asks for a pending HTTP-01 challenge, and reports
// whether it did. A nil ACME has no challenges.
func (a *ACME) ServeChallenge(w http.ResponseWriter, r *http.Request) bool {
	return a != nil && a.issuer.HandleHTTPChallenge(w, r)
}

// ChallengeCertificate returns the response to a TLS-ALPN-01 challenge, or nil if hello
// does not ask for one. A nil ACME has no challenges.
func (a *ACME) ChallengeCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	if a == nil || hello.ServerName == "" || !slices.Equal(hello.SupportedProtos, []string{ChallengeProtocol}) {
		return nil, nil
	}
	return a.magic.GetCertificate(hello)
}

// Lead orders the certificates that are due, one at a time, until ctx is done. Only the
// control leader may run it.
func (a *ACME) Lead(ctx context.Context) {
	for ctx.Err() == nil {
		changed := a.store.Cluster.Changed()
		if d, wait := a.next(a.store.Cluster.View()); d == nil {
			backoff.SleepOrWake(ctx, wait, changed)
		} else if view, err := a.store.Cluster.Consistent(ctx); err != nil {
			backoff.Sleep(ctx, time.Second)
		} else if view.Domain(d.GetName()).GetRevision() == d.GetRevision() { // or a previous leader has ordered it
			a.renew(ctx, d)
		}
	}
}

// next returns the domain that has been due the longest, or else how long to wait.
func (a *ACME) next(view *state.View) (due *clusterpb.Domain, wait time.Duration) {
	now := a.store.Clock.Now()
	wait = time.Minute // the clock may jump
	for d := range view.Domains() {
		left := time.UnixMilli(d.GetOrderUnixMs()).Sub(now)
		if gap := a.nextRetry.Sub(now); d.GetFailures() > 0 && gap > 0 {
			left = max(left, gap)
		}
		if !d.GetManual() && left < wait {
			due = d
			wait = left
		}
	}
	if wait > 0 {
		return nil, wait
	}
	return due, 0
}

// renew places one order and stores its outcome. It retries the write and not the order,
// because CAs limit how many certificates they issue.
func (a *ACME) renew(ctx context.Context, d *clusterpb.Domain) {
	if d.GetFailures() > 0 {
		a.nextRetry = a.store.Clock.Now().Add(a.retryGap)
	}
	cert, failure := a.order(ctx, d.GetName())
	if ctx.Err() != nil {
		return // the next leader starts over
	}
	if failure != nil {
		a.store.Logger.Warn().Str("domain", d.GetName()).Err(failure).Msg("certificate order failed")
	} else {
		a.store.Logger.Info().Str("domain", d.GetName()).Time("expires", time.UnixMilli(cert.GetExpiresUnixMs())).Msg("certificate issued")
	}
	for delay := backoff.New(100*time.Millisecond, time.Minute); ; {
		d = a.store.Cluster.View().Domain(d.GetName())
		if d == nil || d.GetManual() {
			return // deleted or imported in the meantime
		}
		err := propose(ctx, a.store.Cluster, state.PutAt(afterOrder(d, cert, failure, a.store.Clock.Now()), d.GetRevision()))
		if refusal, ok := errors.AsType[*state.RefusalError](err); ok && refusal.Code == clusterpb.RefusalCode_REFUSAL_CODE_INVALID {
			failure = err // the chain is too large
		}
		if err == nil || !delay.Wait(ctx) {
			return
		}
	}
}

// order gets a certificate for a new key.
func (a *ACME) order(ctx context.Context, domain string) (*clusterpb.Certificate, error) {
	ctx, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()
	if err := a.issuer.PreCheck(ctx, []string{domain}, false); err != nil {
		return nil, err
	}
	csr, key, err := newRequest(domain)
	if err != nil {
		return nil, fmt.Errorf("create certificate request: %w", err)
	}
	issued, err := a.issuer.Issue(ctx, csr)
	if err != nil {
		return nil, err
	}
	return a.store.Seal(ctx, domain, issued.Certificate, key)
}

func newRequest(domain string) (csr *x509.CertificateRequest, keyPEM []byte, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{domain}}, key)
	if err != nil {
		return nil, nil, err
	}
	if csr, err = x509.ParseCertificateRequest(der); err == nil {
		keyPEM, err = certmagic.PEMEncodePrivateKey(key)
	}
	return csr, keyPEM, err
}

func propose(ctx context.Context, c Cluster, cmd *clusterpb.Command) error {
	result, err := c.Propose(ctx, cmd)
	if err != nil {
		return err
	}
	return state.Refused(result)
}

// storage keeps certmagic's account and pending challenges sealed in the replicated state.
type storage struct {
	cluster Cluster
	vault   Vault
}

var _ certmagic.Storage = storage{}

const storagePrefix = state.SealedACME

func (s storage) Store(ctx context.Context, key string, value []byte) error {
	sealed, err := s.vault.Seal(ctx, storagePrefix+key, value)
	if err != nil {
		return err
	}
	return propose(ctx, s.cluster, state.Put(&clusterpb.Sealed{Name: storagePrefix + key, Value: sealed}))
}

func (s storage) Delete(ctx context.Context, key string) error {
	return propose(ctx, s.cluster, state.DeleteIfExists(&clusterpb.Sealed{Name: storagePrefix + key}))
}

// Load reads consistently, because the CA may ask before this node has applied a challenge.
func (s storage) Load(ctx context.Context, key string) ([]byte, error) {
	view, err := s.cluster.Consistent(ctx)
	if err != nil {
		return nil, err
	}
	sealed := view.Sealed(storagePrefix + key)
	if sealed == nil {
		return nil, fs.ErrNotExist
	}
	return s.vault.Open(ctx, storagePrefix+key, sealed)
}

func (s storage) Exists(ctx context.Context, key string) bool {
	_, err := s.Load(ctx, key)
	return err == nil
}

// Locks are unnecessary, because only the leader writes, for one order at a time.
func (storage) Lock(context.Context, string) error   { return nil }
func (storage) Unlock(context.Context, string) error { return nil }

// The issuer uses List and Stat only to guess an email address from earlier accounts.
func (storage) List(context.Context, string, bool) ([]string, error) {
	return nil, errors.ErrUnsupported
}

func (storage) Stat(context.Context, string) (certmagic.KeyInfo, error) {
	return certmagic.KeyInfo{}, errors.ErrUnsupported
}
