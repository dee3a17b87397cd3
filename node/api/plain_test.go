package api

import (
	"cmp"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/covey-dev/covey/internal/sender"
	"github.com/covey-dev/covey/node/auth"
)

// remoteListener makes its connections appear to come from another machine.
type remoteListener struct{ net.Listener }

func (l remoteListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return remoteConn{c}, err
}

type remoteConn struct{ net.Conn }

func (remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1} }

func TestCredentialsFromOtherMachinesNeedTLS(t *testing.T) {
	t.Parallel()
	lender := httptest.NewTLSServer(http.NotFoundHandler())
	t.Cleanup(lender.Close)
	listed, other := sender.Networks{netip.MustParsePrefix("192.0.2.0/24")}, sender.Networks{netip.MustParsePrefix("10.0.0.0/8")}
	signed := func(service string) string {
		return "AWS4-HMAC-SHA256 Credential=" + auth.KeyPrefix + "X/20260101/any/" + service + "/aws4_request, SignedHeaders=host, Signature=00"
	}
	for _, tc := range []struct {
		name, scheme, request, authorization, forwarded string
		allowed, proxies                                sender.Networks
		want                                            string
	}{
		{name: "call", want: "tls_required"},
		{name: "management", request: "GET /v1/apps", want: "tls_required"},
		{name: "TLS", scheme: "https", want: "ping"},
		{name: "allowed network", allowed: listed, want: "ping"},
		{name: "proxy that terminated TLS", proxies: listed, forwarded: "https", want: "ping"},
		{name: "proxy that did not", proxies: listed, want: "tls_required"},
		{name: "proxy that added TLS", scheme: "https", proxies: listed, forwarded: "http", want: "tls_required"},
		{name: "forged header", allowed: other, proxies: other, forwarded: "https", want: "tls_required"},
		{name: "an app's own credentials", request: "GET /livez", authorization: "Bearer theirs", want: "ok"},
		{name: "S3", request: "GET /bucket/key", authorization: signed("s3"), want: "<Error><Code>AccessDenied</Code>"},
		{name: "S3 version 2", request: "GET /bucket/key", authorization: "AWS " + auth.KeyPrefix + "X:c2ln", want: "AWS_CA_BUNDLE"},
		{name: "Lambda", request: "POST " + lambda, authorization: signed("lambda"), want: `"AccessDeniedException","message":"Covey accepts`},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			n := newFakeNode(t)
			_, address, _ := listen(t, n, func(c *Config) {
				c.Listener, c.AllowPlain, c.Proxies.Networks = remoteListener{c.Listener}, tc.allowed, tc.proxies
				c.ClusterTLS = &tls.Config{Certificates: lender.TLS.Certificates}
			})
			transport := lender.Client().Transport.(*http.Transport).Clone()
			defer transport.CloseIdleConnections()
			method, path, _ := strings.Cut(cmp.Or(tc.request, "POST "+native), " ")
			for range 2 { // the fast path skips routing for a repeated header
				req, _ := http.NewRequestWithContext(t.Context(), method, cmp.Or(tc.scheme, "http")+"://"+address+path, strings.NewReader("ping"))
				req.Header.Set("Authorization", cmp.Or(tc.authorization, "Bearer "+n.admin))
				req.Header.Set("X-Forwarded-Proto", tc.forwarded)
				resp, err := transport.RoundTrip(req)
				if err != nil {
					t.Fatal(err)
				}
				body, err := io.ReadAll(resp.Body)
				if resp.Body.Close(); err != nil || !strings.Contains(string(body), tc.want) {
					t.Fatalf("got %s %s, %v; want %s", resp.Status, body, err, tc.want)
				}
			}
		})
	}
}
