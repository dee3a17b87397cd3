package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// TestIntegrationProxies repeats other tests with a proxy before each node; see front.
func TestIntegrationProxies(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, program := range []string{"nginx", "caddy"} {
		t.Run("behind "+program, func(t *testing.T) {
			t.Parallel()
			t.Run("deploy and logs", TestCommandLineDeploysAndInvokes)
			t.Run("static routes", TestStaticFiles)
			t.Run("web apps", testWebAppsBehindAProxy)
			t.Run("backup", TestBackupRestoresIntoANewCluster)
			t.Run("console", TestConsoleHasTheRightsOfItsToken)
			t.Run("WebSocket API", TestIntegrationImportedWebSocketAPI)
			t.Run("boto3", TestIntegrationBoto3Invokes)
			t.Run("AWS services", TestIntegrationAWSServicesAndTheirEvents)
			if program == "nginx" { // these take long
				t.Run("releases", TestIntegrationReleases)
				t.Run("AWS command", TestIntegrationAWSCommandInvokes)
				t.Run("objects", TestIntegrationObjectsStream)
			}
		})
	}
}

// testWebAppsBehindAProxy has the parts of TestIntegrationWebApps that do not depend on exact bytes.
func testWebAppsBehindAProxy(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, 2, func(i int) []string { return []string{"--node-label", fmt.Sprint("n=", i)} })
	sites := c.deploySite(t, "shop")
	t.Run("visitor", func(t *testing.T) { testVisitorIsKnown(t, c, sites[1]) })
	t.Run("followed logs", func(t *testing.T) { testLogsArriveAsTheyAreWritten(t, c, sites[1]) })
	t.Run("streams", func(t *testing.T) { testStreams(t, sites) })
	t.Run("errors in Lambda's format are listed", func(t *testing.T) { testLambdaErrorsAreListed(t, c) })
	t.Run("POST is never resent", func(t *testing.T) { testNoResend(t, c, sites) })
}

// testVisitorIsKnown forges headers through the second node, which forwards calls and writes to the first.
func testVisitorIsKnown(t *testing.T, c *cluster, s site) {
	const address, forged = "127.0.0.7", "192.0.2.66"
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(address)}}
	transport := &http.Transport{DialContext: dialer.DialContext, TLSClientConfig: frontTLS(), DisableKeepAlives: true}
	send := func(method, target, body string) http.Header {
		r, _ := http.NewRequestWithContext(t.Context(), method, target, strings.NewReader(body)) // the URL is valid
		r.Header.Set("Authorization", "Bearer "+c.token)
		for name := range strings.FieldsSeq("X-Forwarded-For X-Forwarded-Proto X-Forwarded-Host X-Forwarded-Prefix X_Forwarded_For X-Real-IP X-Original-URL Forwarded") {
			r.Header.Set(name, forged)
		}
		resp, err := transport.RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if resp.StatusCode >= http.StatusBadRequest {
			t.Fatalf("%s %s: %s", method, target, resp.Status)
		}
		return resp.Header
	}
	var seen struct{ Header http.Header }
	text := send("GET", s.url(""), "").Get("X-Seen")
	if err := json.Unmarshal([]byte(text), &seen); err != nil || strings.Contains(text, forged) {
		t.Errorf("the app saw %s, %v", text, err)
	}
	entry := c.nodes[1]
	for name, want := range map[string]string{"For": address + ", 127.0.0.1", "Proto": "https", "Host": entry.front.api} {
		if got := seen.Header.Get("X-Forwarded-" + name); got != want {
			t.Errorf("X-Forwarded-%s is %q, want %q", name, got, want)
		}
	}

	send("PUT", entry.url()+"/v1/apps/shop/triggers/staff", `{"function":"web","route":"/staff"}`)
	c.awaitOutput(t, address, "cluster", "audit", "--object", "trigger/staff", "-o", "json")

	link := strings.TrimSpace(operator{t, entry.dir}.expect(true, "https://"+entry.front.console, "console"))
	if cookie := send("GET", link, "").Get("Set-Cookie"); !strings.Contains(cookie, "; Secure") {
		t.Errorf("the console's cookie is %q", cookie)
	}
}

func testLogsArriveAsTheyAreWritten(t *testing.T, c *cluster, s site) {
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	s.expect(t, "GET", "env", nil, "200 ")
	lines := 0
	for line, err := range c.client().Logs(ctx, wire.LogQuery{App: "shop", Function: "web", Follow: true}) {
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(fmt.Sprint(line), "asked for the environment") {
			continue
		}
		lines++
		if lines == 2 {
			return
		}
		s.expect(t, "GET", "env", nil, "200 ")
	}
	t.Errorf("the log ended after %d of 2 lines", lines)
}
