package api

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/sender"
	"github.com/covey-dev/covey/node/auth/sigv4/sigv4test"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/test/testenv"
)

const livez = "GET /livez HTTP/1.1\r\nHost: x\r\n\r\n"

func TestConnectionLimit(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	_, address, _ := listen(t, n, func(c *Config) { c.MaxConns = 1 })
	busy := dial(t, address)
	busy.send("%s", n.head("Expect: 100-continue\r\nContent-Length: 1\r\n\r\n"))
	busy.response() // the handler is running
	if resp, body := dial(t, address).response(); resp.StatusCode != 503 || resp.Header.Get("Retry-After") == "" || !strings.Contains(body, "--max-connections") {
		t.Errorf("at the limit: %d %v %s", resp.StatusCode, resp.Header, body)
	}
	busy.send("x")
	busy.response()
	testenv.Until(t, "a new connection replaces the idle one", func() bool {
		c := dial(t, address)
		defer c.Close()
		_, _ = io.WriteString(c, livez)
		resp, err := http.ReadResponse(c.r, nil)
		return err == nil && resp.StatusCode == 200
	})
	busy.closed()
}

func TestEmptyLineBetweenRequestsIsSkipped(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	_, address, _ := listen(t, n)
	c, call := dial(t, address), n.head("Content-Length: 1\r\n\r\n")+"x"
	for _, request := range []string{call + "\r\n", call, "\r\n" + call + "\r", "\n" + livez} {
		c.send("%s", request)
		if resp, body := c.response(); resp.StatusCode != 200 {
			t.Fatalf("%q: %d %s", request, resp.StatusCode, body)
		}
	}
}

func TestBudgetRefusesWhatDoesNotFit(t *testing.T) {
	t.Parallel()
	n, b := newFakeNode(t), budget.New(128<<10)
	n.invoke = func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
		return answer(req, make([]byte, 1<<20)), nil
	}
	_, address, _ := listen(t, n, func(c *Config) { c.Budget = b })
	large := strings.Repeat("x", 1<<20)
	for name, request := range map[string]string{
		"announced": n.head("Content-Length: 1048576\r\n\r\n"),
		"sent":      n.head("Content-Length: 1048576\r\n\r\n") + large,
		"chunked":   n.head("Transfer-Encoding: chunked\r\n\r\n") + "100000\r\n" + large + "\r\n0\r\n\r\n",
		"header":    "GET /livez HTTP/1.1\r\n" + strings.Repeat("a:\n", 600),
		"response":  n.head("Content-Length: 0\r\n\r\n"),
		"document":  "PUT /v1/apps/default/functions/f HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer " + n.deployer + "\r\nContent-Length: 1048576\r\n\r\n" + large,
	} {
		c := dial(t, address)
		_, _ = io.WriteString(c, request) // the server stops draining after a while
		resp, body := c.response()
		safe := strings.Contains(body, `"resend":"`+string(wire.ResendSafe))
		if resp.StatusCode != 503 || resp.Header.Get("Retry-After") == "" || !strings.Contains(body, "--inflight-memory") || safe == (name == "response") {
			t.Errorf("%s: %d %v %.300s", name, resp.StatusCode, resp.Header, body)
		}
		c.Close()
		testenv.Until(t, name+" is released", func() bool { return b.Used() == 0 })
	}
}

func TestStrangersCannotLockOutHTTP2Callers(t *testing.T) {
	t.Parallel()
	issuer := httptest.NewUnstartedServer(nil) // provides a certificate and a client that trusts it
	issuer.EnableHTTP2 = true
	issuer.StartTLS()
	defer issuer.Close()
	n, b := newFakeNode(t), budget.New(16<<20)
	_, address, _ := listen(t, n, func(c *Config) { c.Budget, c.TLS = b, &tls.Config{Certificates: issuer.TLS.Certificates} })
	var strangers []func()
	for i := range 1000 {
		if release, err := b.Reserve(budget.Share{Kind: budget.Client, Name: strconv.Itoa(i)}, 1<<20>>(i/40)); err == nil {
			strangers = append(strangers, release)
		}
	}
	key := sigv4test.Signer{ID: "CVKATEST", Secret: n.accessKey("CVKATEST", "", nil, clusterpb.Scope_SCOPE_INVOKE)}
	token := func(r *http.Request, _ []byte) { r.Header.Set("Authorization", "Bearer "+n.deployer) }
	const lambda = "/2015-03-31/functions/echo/invocations"
	for _, c := range []struct {
		path       string
		sign       func(*http.Request, []byte)
		size, want int
	}{
		{native, token, 100, 200},
		{native, token, 1 << 20, 200},
		{lambda, key.Sign, 100 << 10, 200},
		{lambda, sigv4test.Signer{ID: "CVKAUNKNOWN"}.Sign, 0, 503},
		{native, token, 5 << 20, 503},
	} {
		size, want, body := c.size, c.want, bytes.Repeat([]byte("1"), c.size)
		req, err := http.NewRequestWithContext(t.Context(), "POST", "https://"+address+c.path, bytes.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		c.sign(req, body)
		resp, err := issuer.Client().Do(req)
		if err != nil {
			t.Fatal(err)
		}
		got, _ := io.Copy(io.Discard, resp.Body)
		if resp.Body.Close(); resp.ProtoMajor != 2 || resp.StatusCode != want || want == 200 && got != int64(size) {
			t.Errorf("%d bytes: %s %s with %d bytes", size, resp.Proto, resp.Status, got)
		}
	}
	for _, release := range strangers {
		release()
	}
	issuer.Client().CloseIdleConnections()
	testenv.Until(t, "everything is released", func() bool { return b.Used() == 0 })
}

func TestUnfinishedBodiesLeavePublicRoutesOpen(t *testing.T) {
	t.Parallel()
	_, n := newRouteServer(t)
	_, address, _ := listen(t, n, func(c *Config) { c.Budget = budget.New(2 << 20) })
	status := func(request string) int {
		c := dial(t, address)
		c.send("%s", request)
		resp, _ := c.response()
		return resp.StatusCode
	}
	const post = "POST /app/default/files/x HTTP/1.1\r\nHost: x\r\n"
	const silent = post + "Expect: 100-continue\r\nContent-Length: 1048576\r\n\r\n"
	if got := status(silent); got != 100 {
		t.Errorf("bytes that have not arrived were charged: %d", got)
	}
	if got := status(post + "Content-Length: 32768\r\n\r\n" + strings.Repeat("x", 32768)); got != 200 {
		t.Errorf("a complete body got %d", got)
	}
	testenv.Until(t, "the address has used up its share", func() bool { return status(silent) == 503 })
	if got := status("GET /app/default/orders/1 HTTP/1.1\r\nHost: x\r\n\r\n"); got != 200 {
		t.Errorf("a GET got %d", got)
	}
}

func TestStrangersGiveWayToACallerWithAToken(t *testing.T) {
	t.Parallel()
	for name, request := range map[string]string{
		"silent":          "",
		"unfinished body": "POST /app/default/files/x HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nContent-Length: 9\r\n\r\n",
	} {
		_, n := newRouteServer(t)
		_, address, _ := listen(t, n, func(c *Config) { c.MaxConns = 32 })
		flood := func() {
			for range 48 {
				if c := dial(t, address); request != "" {
					c.send("%s", request)
					c.response()
				}
			}
		}
		flood()
		caller := dial(t, address)
		for range 2 { // its new connection gets in, and then stays
			caller.send("%s", n.head("Content-Length: 0\r\n\r\n"))
			if resp, body := caller.response(); resp.StatusCode != 200 {
				t.Fatalf("%s: %d %s", name, resp.StatusCode, body)
			}
			flood()
		}
	}
}

// net/http keeps a request after its handler has returned, for as long as the client stalls.
func TestStrangersPayUntilTheirRequestIsGone(t *testing.T) {
	t.Parallel()
	n, b := newFakeNode(t), budget.New(64<<20)
	_, address, _ := listen(t, n, func(c *Config) { c.Budget = b })
	c := dial(t, address)
	c.send("POST /v1/code HTTP/1.1\r\nHost: x\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n%s\r\n", strings.Repeat("a:\r\n", 2000))
	if resp, _ := c.response(); resp.StatusCode != 401 || b.Used() == 0 {
		t.Errorf("status %d with %d bytes reserved", resp.StatusCode, b.Used())
	}
	c.Close()
	testenv.Until(t, "the request is released", func() bool { return b.Used() == 0 })
}

func TestVisitorsBehindAProxyHaveTheirOwnShares(t *testing.T) {
	t.Parallel()
	n, b := newFakeNode(t), budget.New(16<<20)
	s, address, _ := listen(t, n, func(c *Config) {
		c.Budget = b
		c.Proxies.Networks, _ = sender.ParseNetworks([]string{"127.0.0.1"})
	})
	into[wire.Trigger](t, do(s, "PUT", "/v1/apps/default/triggers/form", n.deployer, `{"function":"echo","route":"/form","auth":"public"}`), http.StatusOK)
	for full := false; !full; {
		_, err := b.Reserve(budget.Share{Kind: budget.Client, Name: "2001:db8::"}, 1<<10)
		full = err != nil
	}
	for path, header := range map[string]string{"fast": "", "slow": "TE: trailers\r\n"} {
		c := dial(t, address)
		for _, visit := range []struct {
			from string
			want int
		}{{"192.0.2.1", 200}, {"2001:db8::1, 192.0.2.1", 200}, {"192.0.2.1, 2001:db8::7", 503}} {
			c.send("POST /app/default/form HTTP/1.1\r\nHost: x\r\n%sX-Forwarded-For: %s\r\nContent-Length: 1\r\n\r\nx", header, visit.from)
			if resp, body := c.response(); resp.StatusCode != visit.want {
				t.Errorf("%s on the %s path: %d %s", visit.from, path, resp.StatusCode, body)
			}
		}
	}
}
