package e2e

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// awaitOutput repeats a command on the second node until it prints some text.
func (c *cluster) awaitOutput(t *testing.T, want string, args ...string) {
	t.Helper()
	testenv.Poll(t, func() error {
		if out, err := covey(append(args, "--data-dir", c.nodes[len(c.nodes)-1].dir)...); !strings.Contains(fmt.Sprint(out, err), want) {
			return fmt.Errorf("%v lacks %q: %s, %w", args, want, out, err)
		}
		return nil
	})
}

func testErrorsAreListed(t *testing.T, c *cluster, sites []site) {
	for _, s := range sites {
		site{s.addr, s.prefix + "/cart"}.expect(t, "PUT", "507", nil, "507 ")
		site{s.addr, s.prefix + "/cart"}.expect(t, "PUT", "404", nil, "404 ")
	}
	found, err := c.client().Requests(t.Context(), wire.RequestQuery{App: "shop", Status: "5xx", Path: "/cart"})
	if err != nil || len(found.Items) != len(sites) || found.Items[0].Status != 507 || found.Items[0].Path != "/cart/" {
		t.Fatalf("got %+v, %v", found, err)
	}
	c.awaitOutput(t, "PUT /cart/", "invocation", "list", "shop/web", "--status", "404")
	c.awaitOutput(t, "PUT /cart/ returned 507", "invocation", "list", "shop/web", "--failed")
	c.awaitOutput(t, "status 507", "invocation", "show", found.Items[0].RequestID)
	v, _ := c.visit(t, c.token)
	v.expect("GET", "functions/shop/web?tab=logs&search=ENVIRONMENT", "", 200, "asked for the environment")
	page := v.expect("GET", "functions/shop/web?tab=requests&status=507", "", 200, ">507<")
	if !strings.Contains(page, sites[0].addr+"/app/shop/</a>") || strings.Contains(page, ">404<") {
		t.Errorf("the console lacks the address or the right requests:\n%s", page)
	}
}

// testLambdaErrorsAreListed uses a function that returns the end of the path as its statusCode.
func testLambdaErrorsAreListed(t *testing.T, c *cluster) {
	operator{t, c.nodes[0].dir}.do("deploy %s", folder(t, "status.sed", `s|.*"rawPath":"/([0-9]+)".*|{"statusCode":\1}|`, "covey.yaml",
		`{app: proxy, name: api, runtime: exec, command: sed -Ef status.sed, nodeSelector: {n: 0}, triggers: {all: {route: "/{status}", auth: public, format: lambda}}}`))
	for path, want := range map[string]int{"/410": 410, "/507": 507, "/7": http.StatusBadGateway} {
		testenv.Poll(t, func() error { // the node may not have the route yet
			resp, err := webClient().Get(c.nodes[1].url() + "/app/proxy" + path)
			if err == nil {
				if err = resp.Body.Close(); resp.StatusCode != want {
					return fmt.Errorf("GET %s: %s", path, resp.Status)
				}
			}
			return err
		})
		c.awaitOutput(t, "GET "+path, "invocation", "list", "proxy/api", "--status", fmt.Sprint(want))
		if want >= http.StatusInternalServerError {
			c.awaitOutput(t, fmt.Sprintf("GET %s returned %d", path, want), "invocation", "list", "proxy/api", "--failed")
		}
	}
}

// visitWith sends a request with one header, and returns the response's header and body.
func (s site) visitWith(t *testing.T, name, value string) (http.Header, string) {
	t.Helper()
	r, _ := http.NewRequestWithContext(t.Context(), "GET", s.url("session"), nil) // the URL is valid
	if r.Close = true; value != "" {
		r.Header.Set(name, value)
	}
	resp, err := (&http.Client{Timeout: testenv.Timeout}).Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("%s, %q, %v", resp.Status, body, err)
	}
	return resp.Header, string(body)
}

// testSessions fills each instance with a WebSocket, so that only affinity leads back to it.
func testSessions(t *testing.T, c *cluster) {
	var sites []site
	for _, by := range []struct{ affinity, sent, received string }{
		{"cookie", "Cookie", "Set-Cookie"}, {"header:mcp-session-id", "Mcp-Session-Id", "Mcp-Session-Id"},
	} {
		sites = c.deploySite(t, "chat", "--set", "affinity="+by.affinity, "--concurrency", "1")
		testenv.Until(t, "both nodes know the affinity", func() bool {
			h, _ := sites[1].visitWith(t, "", "")
			return strings.Contains(h.Get(by.received), "covey")
		})
		sessions := map[string]string{} // what the client sends, and what the server then answers
		for instances := map[string]bool{}; len(instances) < 2; {
			h, instance := sites[len(instances)].visitWith(t, "", "")
			tag, _, _ := strings.Cut(h.Get(by.received), ";")
			sessions[tag], instances[instance] = instance, true
			if by.affinity != "cookie" {
				sessions[tag] += "issued"
				chosen := fmt.Sprint("chosen", len(sessions))
				_, sessions[chosen] = sites[0].visitWith(t, by.sent, chosen)
			}
			ws, err := sites[0].webSocket()
			if err != nil {
				t.Fatal(err)
			}
			defer ws.Close()
		}
		for sent, want := range sessions {
			for _, s := range sites {
				if h, got := s.visitWith(t, by.sent, sent); got != want || cmp.Or(h.Get(by.received), sent) != sent {
					t.Errorf("%s led to %q and %q, want %q", sent, got, h.Get(by.received), want)
				}
			}
		}
	}
	sites[0].expect(t, "GET", "save", nil, "200 <nil>")
	c.awaitOutput(t, `chat/web writes the database file "/tmp/notes"`, "status")
	c.awaitOutput(t, "PostgreSQL", "logs", "chat/web")
}

func testUploadsAreReported(t *testing.T, c *cluster) {
	c.deploySite(t, "album")[0].expect(t, "GET", "keep", nil, "200 <nil>")
	if _, err := c.client().Restart(t.Context(), "album", "web"); err != nil { // an instance that stops is searched at once
		t.Fatal(err)
	}
	c.awaitOutput(t, `/cat.png", which other instances do not see`, "logs", "album/web")
}

func TestSoakHungWebServerIsReplaced(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := newClusterWith(t, 2, func(i int) []string { return []string{"--node-label", fmt.Sprint("n=", i)} })
	s := c.deploySite(t, "shop", "--yes", "--timeout", "3s")[1]
	hung := s.instance(t)
	if s.expect(t, "GET", "freeze", nil, "504 "); s.instance(t) == hung {
		t.Error("a hung server was not replaced")
	}
}
