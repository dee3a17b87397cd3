package certs

import (
	"context"
	"errors"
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
	if next := time.UnixMilli(d.GetOrderUnixMs()).Sub(now); next != 60*day || Problem(d, now, true) != "" {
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
	if quiet := Problem(pending, now, true) + Problem(pending, now.Add(day), false); quiet != "" {
		t.Error(quiet)
	}
	for _, problem := range []string{Problem(pending, now.Add(day), true), Problem(issued, now.Add(day), false)} {
		if !strings.Contains(problem, "--acme") {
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

type emptyCluster struct{ Cluster }

func (emptyCluster) Consistent(context.Context) (*state.View, error) { return state.New().View(), nil }
