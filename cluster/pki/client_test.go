package pki_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/node/client"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// The client's module cannot import this package, so its trust in our certificates is tested here.
func TestTokenIsSentOnlyToAVerifiedNode(t *testing.T) {
	t.Parallel()
	ours, theirs, key, now := must(pki.NewAuthority("ours")), must(pki.NewAuthority("ours")), must(pki.NewKey()), time.Now()
	api := func(a *pki.Authority, issued time.Time) []byte {
		return must(a.SignServer(must(x509.MarshalPKIXPublicKey(key.Public())), []string{"behind-nat"}, issued))
	}
	peer := must(ours.Sign(must(pki.NewRequest(key, "n1")), "n1", now))
	for _, tc := range []struct {
		name    string
		chain   [][]byte // nil for another CA's certificate that names 127.0.0.1
		root    *pki.Authority
		host    string
		only    bool // ClusterCAOnly
		trusted bool
	}{
		{name: "the token's CA", chain: [][]byte{api(ours, now), ours.Certificate()}, trusted: true},
		{name: "another cluster", chain: [][]byte{api(theirs, now), theirs.Certificate()}},
		{name: "impostor that appends the CA", chain: [][]byte{api(theirs, now), theirs.Certificate(), ours.Certificate()}},
		{name: "peer certificate", chain: [][]byte{peer, ours.Certificate()}},
		{name: "expired", chain: [][]byte{api(ours, now.AddDate(-1, 0, 0)), ours.Certificate()}},
		{name: "explicit CA", chain: [][]byte{api(theirs, now)}, root: theirs, trusted: true},
		{name: "explicit CA overrides the token's", chain: [][]byte{api(ours, now), ours.Certificate()}, root: theirs},
		{name: "ordinary CA", host: "127.0.0.1", trusted: true},
		{name: "ordinary CA where only the cluster's will do", host: "127.0.0.1", only: true},
		{name: "the token's CA where only the cluster's will do", chain: [][]byte{api(ours, now), ours.Certificate()}, only: true, trusted: true},
		{name: "ordinary CA and another name", host: "localhost"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			var asked atomic.Bool
			s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				asked.Store(true)
				_, _ = io.WriteString(w, "pong")
			}))
			s.Config.ErrorLog = log.New(io.Discard, "", 0)
			if tc.chain != nil {
				s.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: tc.chain, PrivateKey: key}}}
			}
			s.StartTLS()
			defer s.Close()
			address, root := s.URL, (*x509.Certificate)(nil)
			if tc.chain == nil {
				address, root = strings.Replace(address, "127.0.0.1", tc.host, 1), s.Certificate()
			} else if tc.root != nil {
				root = must(x509.ParseCertificate(tc.root.Certificate()))
			}
			cfg := client.DefaultConfig()
			cfg.Addresses, cfg.Token = []string{address}, "covey_secret_"+ours.Hash()
			cfg.BackoffMin, cfg.BackoffMax, cfg.DialTimeout = time.Millisecond, 4*time.Millisecond, time.Minute
			cfg.ClusterCAOnly = tc.only
			if root != nil {
				cfg.Roots = x509.NewCertPool()
				cfg.Roots.AddCert(root)
			}
			c := must(client.New(cfg))
			defer c.Close()
			_, err := c.Invoke(t.Context(), &client.Call{Function: "echo", Body: []byte("ping")})
			if _, rejected := errors.AsType[*tls.CertificateVerificationError](err); asked.Load() != tc.trusted || rejected == tc.trusted {
				t.Errorf("request sent: %v, error: %v", asked.Load(), err)
			}
		})
	}
}
