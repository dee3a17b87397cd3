package certs

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
)

const day = 24 * time.Hour

func TestFailedRenewalsKeepTheCertificateAndBackOff(t *testing.T) {
	t.Parallel()
	now := time.Unix(1e9, 0)
	d := afterOrder(&clusterpb.Domain{Failures: 3}, &clusterpb.Certificate{ExpiresUnixMs: now.Add(90 * day).UnixMilli()}, nil, now)
	if next := time.UnixMilli(d.GetOrderUnixMs()).Sub(now); next != 60*day || Problem(d, now, true) != nil {
		t.Fatalf("renewal in %v: %v", next, d)
	}
	for end := now.Add(day); now.Before(end) && d.GetFailures() < 100; now = time.UnixMilli(d.GetOrderUnixMs()) {
		d = afterOrder(d, nil, errors.New(strings.Repeat("refused ", 10_000)), now)
	}
	if n := d.GetFailures(); n < 5 || n > 20 || d.GetCertificate() == nil || len(d.GetLastError()) > maxError {
		t.Errorf("after a day: %d failures, certificate %v, %d bytes of error", n, d.GetCertificate(), len(d.GetLastError()))
	}
}

func TestLeaderWithoutACMEIsReported(t *testing.T) {
	t.Parallel()
	now := time.Unix(1e9, 0)
	pending := &clusterpb.Domain{OrderUnixMs: now.UnixMilli()}
	issued := &clusterpb.Domain{OrderUnixMs: now.UnixMilli(), Certificate: &clusterpb.Certificate{}}
	if quiet := errors.Join(Problem(pending, now, true), Problem(pending, now.Add(day), false)); quiet != nil {
		t.Error(quiet)
	}
	for _, problem := range []error{Problem(pending, now.Add(day), true), Problem(issued, now.Add(day), false)} {
		if !strings.Contains(fmt.Sprint(problem), "--acme") {
			t.Errorf("got %q", problem)
		}
	}
}

func TestOrdersUseTheProxy(t *testing.T) {
	t.Parallel()
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusTeapot) }))
	defer proxy.Close()
	a, err := NewACME(&Store{Cluster: emptyCluster{}}, ACMEConfig{Directory: "https://127.0.0.1:1/dir", Proxy: proxy.URL, Bound: &net.TCPAddr{}})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	if _, err := a.order(t.Context(), "shop.example"); err == nil || !strings.Contains(err.Error(), "teapot") {
		t.Errorf("got %v, want the proxy's refusal", err)
	}
}

func TestHugeKeysAreRefused(t *testing.T) {
	t.Parallel()
	for bits, refused := range map[uint]bool{4096: false, 16384: true} {
		key, template := &rsa.PublicKey{N: new(big.Int).Lsh(big.NewInt(1), bits-1), E: 65537}, new(x509.Certificate)
		der, err := x509.CreateCertificate(rand.Reader, template, template, key, ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
		if err != nil {
			t.Fatal(err)
		}
		_, err = new(Store).Seal(t.Context(), "shop.example", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), nil)
		if !errors.Is(err, ErrInvalid) || strings.Contains(err.Error(), "the limit is 4096") != refused {
			t.Errorf("%d bits: %v", bits, err)
		}
	}
}

type emptyCluster struct{ Cluster }

func (emptyCluster) Consistent(context.Context) (*state.View, error) { return state.New().View(), nil }
