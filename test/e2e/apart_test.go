package e2e

import (
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/websocket"

	"github.com/covey-dev/covey/test/testenv"
)

// testCookies needs the site shop, and nodes with --apps-domain apps.localhost.
func testCookies(t *testing.T, c *cluster) {
	playwright := testenv.Dependency(t, "playwright")
	chromium, nodejs := testenv.Program(t, "chromium-headless-shell"), testenv.Program(t, "/usr/bin/node")
	c.deploySite(t, "other")
	_, port, _ := net.SplitHostPort(c.nodes[1].api)
	cmd := exec.CommandContext(t.Context(), nodejs, "testdata/cookies.js", chromium, port)
	cmd.Env = append(os.Environ(), "NODE_PATH="+playwright+"/node_modules", "HOME="+t.TempDir())
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	operator{t, c.nodes[0].dir}.expect(false, "below --apps-domain", "domain create shop.apps.localhost --app other")
}

// testRevocation opens requests through the second node, while the site shop runs on the first.
func testRevocation(t *testing.T, c *cluster) {
	o, base := operator{t, c.nodes[0].dir}, "http://"+c.nodes[1].api
	o.do("trigger create shop/staff web --route /staff")
	bearer := func() http.Header {
		return http.Header{"Authorization": {"Bearer " + strings.TrimSpace(o.do("token create --scope deploy --only-app shop"))}}
	}
	h2 := &http.Transport{Protocols: new(http.Protocols)}
	h2.Protocols.SetUnencryptedHTTP2(true)
	defer h2.CloseIdleConnections()
	get := func(header http.Header, through http.RoundTripper, path string) (body io.ReadCloser) {
		testenv.Poll(t, func() error { // the second node may not know the token yet
			r, _ := http.NewRequestWithContext(t.Context(), "GET", base+path, nil) // the URL is valid
			r.Header = header
			resp, err := (&http.Client{Transport: through, Timeout: testenv.Timeout}).Do(r)
			if err == nil && resp.StatusCode != http.StatusOK {
				return errors.Join(errors.New(resp.Status), resp.Body.Close())
			} else if err == nil {
				body = resp.Body
			}
			return err
		})
		return body
	}
	dial := func(header http.Header) *websocket.Conn {
		cfg, _ := websocket.NewConfig("ws"+base[len("http"):]+"/app/shop/staff?do=websocket", base) // the URL is valid
		cfg.Header = header
		_ = get(header, h2, "/app/shop/staff?do=id").Close()
		ws, err := websocket.DialConfig(cfg)
		if err != nil {
			t.Fatal(err)
		}
		_ = ws.SetDeadline(time.Now().Add(testenv.Timeout))
		return ws
	}
	revoked := bearer()
	open := map[string]io.ReadCloser{"WebSocket": dial(revoked)}
	for protocol, through := range map[string]http.RoundTripper{"HTTP/1 ": new(http.Transport), "HTTP/2 ": h2} {
		for _, path := range []string{"/app/shop/staff?do=events", "/v1/apps/shop/functions/web/logs?follow=true"} {
			open[protocol+path] = get(revoked, through, path)
		}
	}
	tokens, err := c.client(c.nodes[1]).Tokens(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	kept := dial(bearer())
	defer kept.Close()
	for _, token := range tokens {
		if token.App == "shop" {
			o.do("token delete %s --yes", token.ID)
		}
	}
	for name, body := range open {
		if _, err := io.Copy(io.Discard, body); os.IsTimeout(err) {
			t.Errorf("%s stays open: %v", name, err)
		}
		_ = body.Close()
	}
	if err := echo(kept, 10); err != nil {
		t.Errorf("the WebSocket of another token: %v", err)
	}
}
