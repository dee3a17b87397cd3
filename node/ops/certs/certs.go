// Package certs manages the TLS certificates of domains.
//
// A certificate is part of its domain's record in the replicated state, with the private
// key sealed. Every node keeps an opened copy in memory, so handshakes need neither a
// quorum nor the CA. The control leader orders certificates with ACME, and any node
// answers the CA's challenges (node/api/DESIGN.md).
package certs

import (
	"bytes"
	"context"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/errdefs"
)

// ErrInvalid means that a certificate or its key cannot serve the domain.
var ErrInvalid = errors.New("invalid certificate")

// Cluster reads and writes the replicated state.
type Cluster interface {
	View() *state.View
	// Changed returns a channel that is closed when the view changes.
	Changed() <-chan struct{}
	Consistent(ctx context.Context) (*state.View, error)
	Propose(ctx context.Context, cmd *clusterpb.Command) (*clusterpb.Result, error)
}

// Vault encrypts secrets for the replicated state. Open needs the name that Seal got.
type Vault interface {
	Seal(ctx context.Context, name string, secret []byte) ([]byte, error)
	Open(ctx context.Context, name string, sealed []byte) ([]byte, error)
}

// Store serves the certificates in the replicated state. Set its exported fields before
// use; from then on it is safe for concurrent use.
type Store struct {
	Cluster Cluster
	Vault   Vault
	Clock   clock.Clock
	Logger  zerolog.Logger

	opened sync.Map // domain name → *tls.Certificate
}

var _ prometheus.Collector = (*Store)(nil)

// Seal checks that a PEM chain and key can serve a domain now, and returns their stored
// form. The error wraps [ErrInvalid] if they cannot.
func (s *Store) Seal(ctx context.Context, domain string, chain, key []byte) (*clusterpb.Certificate, error) {
	if bits := rsaBits(chain); bits > maxRSABits {
		return nil, fmt.Errorf("%w: its RSA key has %d bits; the limit is %d", ErrInvalid, bits, maxRSABits)
	}
	pair, err := tls.X509KeyPair(chain, key)
	if err == nil {
		err = pair.Leaf.VerifyHostname(domain)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	const skew = time.Hour // between the CA's clock and the cluster's
	if leaf, now := pair.Leaf, s.Clock.Now(); now.After(leaf.NotAfter) || now.Add(skew).Before(leaf.NotBefore) {
		return nil, fmt.Errorf("%w: it is valid only from %s to %s", ErrInvalid, leaf.NotBefore.Format(time.RFC3339), leaf.NotAfter.Format(time.RFC3339))
	}
	der, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	sealed, err := s.Vault.Seal(ctx, sealName(domain), der)
	if err != nil {
		return nil, err
	}
	// Store only what was parsed, because a chain file may contain the key too.
	return &clusterpb.Certificate{
		Chain: pair.Certificate, SealedKey: sealed, Issuer: pair.Leaf.Issuer.String(), ExpiresUnixMs: pair.Leaf.NotAfter.UnixMilli(),
	}, nil
}

// maxRSABits bounds the cost of a handshake, which anyone can start. It grows with the cube
// of the key's size.
const maxRSABits = 4096

// rsaBits returns the size of the RSA key in the first certificate of a PEM chain, or 0.
func rsaBits(chain []byte) int {
	for block, rest := pem.Decode(chain); block != nil; block, rest = pem.Decode(rest) {
		if leaf, err := x509.ParseCertificate(block.Bytes); err == nil && block.Type == "CERTIFICATE" {
			if key, ok := leaf.PublicKey.(*rsa.PublicKey); ok {
				return key.N.BitLen()
			}
			break
		}
	}
	return 0
}

func sealName(domain string) string { return state.SealedCertificate + domain }

// Get returns a domain's certificate. The domain must have one.
func (s *Store) Get(ctx context.Context, d *clusterpb.Domain) (*tls.Certificate, error) {
	if cert, ok := s.opened.Load(d.GetName()); ok {
		return cert.(*tls.Certificate), nil
	}
	return s.open(ctx, d) // Run has not reached it yet
}

func (s *Store) open(ctx context.Context, d *clusterpb.Domain) (*tls.Certificate, error) {
	cert := &tls.Certificate{Certificate: d.GetCertificate().GetChain()}
	der, err := s.Vault.Open(ctx, sealName(d.GetName()), d.GetCertificate().GetSealedKey())
	if err == nil {
		cert.PrivateKey, err = x509.ParsePKCS8PrivateKey(der)
	}
	if err != nil {
		return nil, fmt.Errorf("open the key of %s: %w", d.GetName(), err)
	}
	return cert, nil
}

// Run opens certificates as they arrive, until ctx is done. While a new one cannot be
// opened, the previous one stays in use.
func (s *Store) Run(ctx context.Context) error {
	var seen *state.View
	keys := map[string][]byte{}
	for failing := false; ; {
		changed := s.Cluster.Changed()
		view := s.Cluster.View()
		wait := time.Hour
		if failing || !view.SameDomains(seen) {
			err := s.refresh(ctx, view, keys)
			if err != nil && !failing {
				s.Logger.Warn().Err(err).Msg("cannot load a certificate yet")
			}
			seen = view
			failing = err != nil
			if failing {
				wait = time.Second
			}
		}
		if !backoff.SleepOrWake(ctx, wait, changed) {
			return nil
		}
	}
}

// refresh makes s.opened match a view. keys holds the sealed key of each opened
// certificate, which identifies it because sealing is randomized.
func (s *Store) refresh(ctx context.Context, view *state.View, keys map[string][]byte) (failed error) {
	for name := range keys {
		if view.Domain(name).GetCertificate() == nil {
			delete(keys, name)
			s.opened.Delete(name)
		}
	}
	for d := range view.Domains() {
		key := d.GetCertificate().GetSealedKey()
		if bytes.Equal(key, keys[d.GetName()]) {
			continue
		}
		if cert, err := s.open(ctx, d); err != nil {
			failed = err
		} else {
			keys[d.GetName()] = key
			s.opened.Store(d.GetName(), cert)
		}
	}
	return failed
}

const (
	// importWarning is how long before its expiry an imported certificate is reported.
	importWarning = 14 * 24 * time.Hour
	// overdue is how long an order may wait for the leader before it is reported.
	overdue = 10 * time.Minute
)

// Problem describes what an operator must fix about a domain's certificate, or returns nil.
// acme says whether this node was started with a CA.
func Problem(d *clusterpb.Domain, now time.Time, acme bool) error {
	expires := time.UnixMilli(d.GetCertificate().GetExpiresUnixMs()).UTC()
	verb := "expires"
	if expires.Before(now) {
		verb = "expired"
	}
	expiry := "the certificate " + verb + " at " + expires.Format(time.RFC3339)
	late := !d.GetManual() && now.Sub(time.UnixMilli(d.GetOrderUnixMs())) > overdue
	switch {
	case d.GetFailures() > 0:
		return errdefs.WithRemedy(errors.New("cannot get a certificate: "+d.GetLastError()), "fix the cause and run `covey domain renew "+d.GetName()+"`")
	case d.GetCertificate() == nil && d.GetManual():
		return errdefs.WithRemedy(errors.New("backups do not include certificates"), "run `covey domain import` again")
	case d.GetCertificate() == nil && late && acme:
		return errdefs.WithRemedy(errors.New("the leader has not ordered a certificate yet"), "check that every node has --acme")
	case d.GetCertificate() == nil:
	case d.GetManual() && expires.Sub(now) < importWarning:
		return errdefs.WithRemedy(errors.New(expiry), "replace it with `covey domain import`")
	case late:
		return errdefs.WithRemedy(errors.New(expiry+" and its renewal is overdue"), "check that every node has --acme")
	}
	return nil
}

// Warnings returns the first few problems, for `covey status`.
func (s *Store) Warnings(acme bool) (all []error) {
	const limit = 5
	for d := range s.Cluster.View().Domains() {
		switch problem := Problem(d, s.Clock.Now(), acme); {
		case problem == nil:
		case len(all) == limit:
			return append(all, errors.New("more domains have problems"))
		default:
			all = append(all, fmt.Errorf("domain %s: %w", d.GetName(), problem))
		}
	}
	return all
}

func descriptions() (expiry, failures *prometheus.Desc) {
	labels := []string{"app", "domain"}
	return prometheus.NewDesc("covey_certificate_expiry_timestamp_seconds", "When the certificate of a domain expires.", labels, nil),
		prometheus.NewDesc("covey_certificate_order_failures", "ACME orders for a domain that failed since the last success.", labels, nil)
}

// Describe implements [prometheus.Collector].
func (s *Store) Describe(out chan<- *prometheus.Desc) {
	expiry, failures := descriptions()
	out <- expiry
	out <- failures
}

// Collect implements [prometheus.Collector].
func (s *Store) Collect(out chan<- prometheus.Metric) {
	expiry, failures := descriptions()
	for d := range s.Cluster.View().Domains() {
		out <- prometheus.MustNewConstMetric(failures, prometheus.GaugeValue, float64(d.GetFailures()), d.GetApp(), d.GetName())
		if c := d.GetCertificate(); c != nil {
			out <- prometheus.MustNewConstMetric(expiry, prometheus.GaugeValue, float64(c.GetExpiresUnixMs()/1000), d.GetApp(), d.GetName())
		}
	}
}
