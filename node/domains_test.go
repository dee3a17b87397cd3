package node_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// selfSigned returns a certificate whose chain file also contains the key, as HAProxy's do.
func selfSigned(t *testing.T, name string, lifetime time.Duration) wire.CertificateRequest {
	t.Helper()
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{DNSNames: []string{name}, NotAfter: time.Now().Add(lifetime)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	der, _ := x509.MarshalPKCS8PrivateKey(private)
	key := string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
	return wire.CertificateRequest{Chain: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})) + key, Key: key}
}

// awaitPage requests a URL from an address, trusting only the certificate in root, until
// the status and the redirect or body are as wanted.
func awaitPage(t *testing.T, address, url, root, want string) {
	t.Helper()
	transport := &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: x509.NewCertPool()}, DisableKeepAlives: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("tcp", address) },
	}
	transport.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(root))
	testenv.Eventually(t, url, func() error {
		r, _ := http.NewRequestWithContext(t.Context(), "GET", url, nil)
		resp, err := transport.RoundTrip(r)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body)
		if got := fmt.Sprintf("%d %s%s", resp.StatusCode, resp.Header.Get("Location"), body); !strings.HasPrefix(got, want) {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return nil
	})
}

// The node that serves the domain is not a voter, so it lacks the key that opens secrets.
func TestImportedCertificateIsSealedAndServed(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 2)
	voter, edge := c.Nodes[0], c.Nodes[1]
	plain, secure := loopback.Address(t), loopback.Address(t)
	edge.Stop()
	edge.Config.HTTP, edge.Config.HTTPS = plain, secure
	edge.Start()
	cl := c.Client(voter)
	defer cl.Close()
	const domain = "shop.example.com"
	if _, err := cl.PutTrigger(t.Context(), "shop", "site", wire.TriggerSpec{Route: "$default", Auth: "public", Domains: []string{domain}, ResponseBody: "open"}, 0); err != nil {
		t.Fatal(err)
	}
	awaitPage(t, plain, "http://"+domain, "", "200 open")
	awaitPage(t, plain, "http://127.0.0.1/livez", "", "421")

	first, second := selfSigned(t, domain, 90*24*time.Hour), selfSigned(t, "*.example.com", 24*time.Hour)
	for want, bad := range map[string]wire.CertificateRequest{
		"not " + domain:  selfSigned(t, "other.example.com", time.Hour),
		"valid only":     selfSigned(t, domain, -time.Hour),
		"does not match": {Chain: first.Chain, Key: second.Key},
	} {
		if _, err := cl.ImportCertificate(t.Context(), domain, bad); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
	for _, cert := range []wire.CertificateRequest{first, second} {
		if _, err := cl.ImportCertificate(t.Context(), domain, cert); err != nil {
			t.Fatal(err)
		}
		awaitPage(t, secure, "https://"+domain+"/v1/status", cert.Chain, "200 open")
		status, err := cl.Status(t.Context())
		if err != nil || strings.Contains(fmt.Sprint(status.Warnings), domain+": the certificate expires") != (cert == second) {
			t.Errorf("status %+v, %v", status, err)
		}
	}
	awaitPage(t, plain, "http://"+domain+"/a%2Fb?c", "", "308 https://"+domain+"/a%2Fb?c")

	var state bytes.Buffer
	key, _ := pem.Decode([]byte(second.Key))
	if err := edge.Cluster().View().Snapshot(&state); err != nil || bytes.Contains(state.Bytes(), key.Bytes) || strings.Contains(state.String(), "PRIVATE KEY") {
		t.Errorf("the state contains the private key (%v)", err)
	}
	voter.Stop()
	awaitPage(t, secure, "https://"+domain, second.Chain, "200 open")
}
