package api

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/node/auth/sigv4/sigv4test"
	"github.com/covey-dev/covey/node/client/wire"
)

// siteRoute is a route that answers every request for a domain with the domain's name.
func siteRoute(domain string) string {
	return fmt.Sprintf(`{"route":"$default","auth":"public","domains":[%q],"response_body":%[1]q}`, domain)
}

func TestDomainExposesNothingOfTheAPI(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	s := newServer(t, n, func(c *Config) {
		c.Services = map[string]http.Handler{"s3": http.NotFoundHandler(), "lambda": http.NotFoundHandler()}
	})
	into[wire.Trigger](t, do(s, "PUT", "/v1/apps/default/triggers/site", n.admin, siteRoute("shop.example")), http.StatusOK)
	into[wire.Domain](t, do(s, "PUT", "/v1/domains/empty.example", n.admin, `{"app":"default"}`), http.StatusOK)
	for _, rt := range routes(t) {
		path := example(rt.Path, "default")
		for _, host := range []string{"shop.example", "SHOP.Example:7070", "shop.example.", "shop.example..:"} {
			if w := do(s, method(rt), "http://"+host+path, n.admin, "{}"); w.Body.String() != "shop.example" {
				t.Errorf("%s on %s: %d %s", rt.Pattern(), host, w.Code, w.Body)
			}
		}
		refused(t, do(s, method(rt), "http://empty.example"+path, n.admin, "{}"), http.StatusNotFound, wire.CodeNotFound)
	}
	for _, path := range []string{"/", "/s3/default/bucket/key"} {
		w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "http://shop.example"+path, nil)
		sigv4test.Signer{ID: "id", Secret: "secret"}.Sign(r, nil)
		if s.ServeHTTP(w, r); w.Body.String() != "shop.example" {
			t.Errorf("a signed request for %s: %d %s", path, w.Code, w.Body)
		}
	}
	w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "https://shop.example/livez", nil)
	r.Host = "127.0.0.1"
	if s.ServeHTTP(w, r); w.Code != http.StatusMisdirectedRequest {
		t.Errorf("the API's host on a domain's TLS connection: status %d", w.Code)
	}
}

func TestLowerCaseMethodCannotSkipTheTokenOfARoute(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	s := newServer(t, n)
	for name, route := range map[string]string{
		"site":  siteRoute("shop.example"),
		"purge": `{"route":"POST /purge","domains":["shop.example"],"response_body":"purged"}`,
		"any":   `{"route":"$default","auth":"public","response_body":"any"}`,
	} {
		into[wire.Trigger](t, do(s, "PUT", "/v1/apps/default/triggers/"+name, n.admin, route), http.StatusOK)
	}
	refused(t, do(s, "POST", "http://shop.example/purge", "", ""), http.StatusUnauthorized, wire.CodeUnauthenticated)
	for _, url := range []string{"http://shop.example/purge", "/app/default/purge"} {
		for _, method := range []string{"post", "Post", "POSt"} {
			refused(t, do(s, method, url, "", ""), http.StatusBadRequest, wire.CodeBadRequest)
		}
		if w := do(s, "M-SEARCH", url, "", ""); w.Code != http.StatusOK {
			t.Errorf("an unusual method in upper case on %s: %d %s", url, w.Code, w.Body)
		}
	}
}

func TestFastPathNoticesANewDomain(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	s, address, _ := listen(t, n)
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	responses := bufio.NewReader(conn)
	for i, want := range []string{"x", "x", "shop.example"} {
		if i == 2 {
			into[wire.Trigger](t, do(s, "PUT", "/v1/apps/default/triggers/site", n.admin, siteRoute("shop.example")), http.StatusOK)
		}
		fmt.Fprintf(conn, "POST /v1/functions/echo/invocations HTTP/1.1\r\nHost: shop.example\r\nAuthorization: Bearer %s\r\nContent-Length: 1\r\n\r\nx", n.admin)
		resp, err := http.ReadResponse(responses, nil)
		if err != nil {
			t.Fatal(err)
		}
		if body, _ := io.ReadAll(resp.Body); string(body) != want {
			t.Errorf("request %d: got %q, want %q", i, body, want)
		}
	}
}

func TestDomainBelongsToOneApp(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	s := newServer(t, n)
	put := func(app, name, token, domain string) *httptest.ResponseRecorder {
		return do(s, "PUT", "/v1/apps/"+app+"/triggers/"+name, token, siteRoute(domain))
	}
	for _, token := range []string{n.deployer, n.token("app-admin", "default", clusterpb.Scope_SCOPE_ADMIN)} {
		if w := put("default", "a", token, "a.example"); w.Code == http.StatusOK || !strings.Contains(w.Body.String(), "covey domain create a.example --app default") {
			t.Errorf("claiming without a cluster admin: %d %s", w.Code, w.Body)
		}
	}
	into[wire.Domain](t, do(s, "PUT", "/v1/domains/a.example", n.admin, `{"app":"default"}`), http.StatusOK)
	into[wire.Trigger](t, put("default", "a", n.deployer, "a.example"), http.StatusOK)
	into[wire.Trigger](t, put("default", "b", n.admin, "b.example"), http.StatusOK)
	for _, domain := range []string{"a.example", "b.example"} {
		if w := do(s, "GET", "http://"+domain+"/x", "", ""); w.Body.String() != domain {
			t.Errorf("%s serves %q", domain, w.Body)
		}
	}
	for what, c := range map[string]struct {
		w    *httptest.ResponseRecorder
		want int
	}{
		"a domain's route under /app":       {do(s, "GET", "/app/default/x", "", ""), http.StatusNotFound},
		"the same route twice":              {put("default", "again", n.admin, "a.example"), http.StatusConflict},
		"another app's domain":              {put("billing", "a", n.billing, "a.example"), http.StatusNotFound},
		"another app's domain, as an admin": {put("billing", "a", n.admin, "a.example"), http.StatusConflict},
		"another app's certificate":         {do(s, "PUT", "/v1/domains/a.example/certificate", n.billing, "{}"), http.StatusNotFound},
		"deleting a domain in use":          {do(s, "DELETE", "/v1/domains/a.example", n.admin, ""), http.StatusConflict},
	} {
		if c.w.Code != c.want {
			t.Errorf("%s: %d %s", what, c.w.Code, c.w.Body)
		}
	}
	if seen := into[wire.List[wire.Domain]](t, do(s, "GET", "/v1/domains", n.billing, ""), http.StatusOK); len(seen.Items) != 0 {
		t.Errorf("another app sees %v", seen.Items)
	}
	do(s, "DELETE", "/v1/apps/default", n.admin, "")
	into[wire.Trigger](t, put("billing", "a", n.admin, "a.example"), http.StatusOK)
}

func TestDomainCannotHideTheAPI(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	s := newServer(t, n, func(c *Config) {
		c.TLS = &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			return &tls.Certificate{Leaf: &x509.Certificate{DNSNames: []string{"balancer.example"}}}, nil
		}}
	})
	refused(t, do(s, "PUT", "/v1/apps/default/triggers/t", n.admin, siteRoute("balancer.example")), http.StatusConflict, wire.CodeConflict)
	into[wire.Domain](t, do(s, "PUT", "/v1/domains/balancer.example", n.admin, `{"app":"default"}`), http.StatusOK)
	into[wire.Trigger](t, do(s, "PUT", "/v1/apps/default/triggers/t", n.admin, siteRoute("balancer.example")), http.StatusOK)
	for _, name := range []string{
		"api.example", "API.example", "api.example.", "api.example:80", "*.example", "localhost", "node-1",
		"127.0.0.1", "127.1", "0x7f.0x1", "2130706433", "[::1]", "::ffff:127.0.0.1", "bücher.example",
	} {
		for path, body := range map[string]string{"/v1/domains/" + url.PathEscape(name): `{"app":"default"}`, "/v1/apps/default/triggers/t": siteRoute(name)} {
			if w := do(s, "PUT", "http://Api.Example.:7070"+path, n.admin, body); w.Code != http.StatusBadRequest && w.Code != http.StatusConflict {
				t.Errorf("%s through %s: %d %s", name, path, w.Code, w.Body)
			}
		}
	}
}
