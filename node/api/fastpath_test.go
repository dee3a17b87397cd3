package api

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// TestOneConnectionTakesAllKindsOfRequests interleaves fast-path and net/http requests.
func TestOneConnectionTakesAllKindsOfRequests(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	n.invoke = func(ctx context.Context, req *plugins.Call) (*plugins.Result, error) {
		if string(req.Body) == "slow" { // long enough for the client to be watched
			time.Sleep(2 * watchAfter) // sleeps to be slow
		}
		return echo(ctx, req)
	}
	_, address, _ := listen(t, n)
	small := func(body string) [2]string {
		return [2]string{n.head(fmt.Sprintf("Content-Length: %d\r\n\r\n%s", len(body), body)), body}
	}
	large := strings.Repeat("l", 2*maxFastRequest)
	health := [2]string{"GET /livez HTTP/1.1\r\nHost: x\r\n\r\n", "ok\n"}
	chunked := [2]string{n.head("Transfer-Encoding: chunked\r\n\r\n4\r\nping\r\n0\r\n\r\n"), "ping"}
	for name, requests := range map[string][][2]string{
		"repeated":         {small("one"), small("two"), small("three"), small("")},
		"growing":          {small("x"), small(strings.Repeat("y", minFastBuffer)), small(strings.Repeat("z", maxFastRequest/2)), small("x")},
		"then another":     {small("one"), health, small("two")},
		"then a large one": {small("one"), small(large), small("two")},
		"large first":      {small(large), small("two")},
		"then chunked":     {small("one"), small("two"), chunked},
		"after a long one": {small("slow"), small("two"), small("slow"), health},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			one, piped, slow := dial(t, address), dial(t, address), dial(t, address)
			var all strings.Builder
			for _, r := range requests {
				all.WriteString(r[0])
			}
			piped.send("%s", all.String())
			for i, r := range requests {
				one.send("%s", r[0])
				slow.send("%s", r[0][:9]) // no segment has a whole head
				slow.send("%s", r[0][9:len(r[0])-1])
				slow.send("%s", r[0][len(r[0])-1:])
				for way, c := range map[string]*raw{"by itself": one, "pipelined": piped, "in pieces": slow} {
					if resp, body := c.response(); resp.StatusCode != 200 || body != r[1] {
						t.Fatalf("request %d %s: status %d, %d bytes, want %d", i, way, resp.StatusCode, len(body), len(r[1]))
					}
				}
				if strings.HasPrefix(r[0], "POST") && strings.Contains(r[0], "chunked") {
					return // the connection ends after each of them
				}
			}
		})
	}
}

// Each response must be framed so that the next can follow on the same connection.
func TestAnswersOfAllFormsEndWhereTheyShould(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	n.invoke = func(_ context.Context, req *plugins.Call) (*plugins.Result, error) {
		resp := answer(req, []byte("body"))
		switch string(req.Body) {
		case "none":
			resp.Status, resp.Body = http.StatusNoContent, nil
		case "forbidden":
			resp.Status = http.StatusNotModified // has no body, whatever the function thinks
		case "large":
			resp.Body = []byte(strings.Repeat("x", 3*flushAt))
		case "split":
			resp.Attributes = plugins.Attributes{{Name: "X-Mine", Value: "a\r\nX-Forged: b"}, {Name: "X Bad", Value: "c"}}
		case "error":
			return nil, plugins.ErrNotFound
		}
		return resp, nil
	}
	_, address, _ := listen(t, n)
	c := dial(t, address)
	for range 2 {
		for _, tc := range []struct {
			order        string
			status, size int
		}{{"none", 204, 0}, {"plain", 200, 4}, {"forbidden", 304, 0}, {"large", 200, 3 * flushAt}, {"split", 200, 4}, {"error", 404, -1}} {
			c.send("%s", n.head(fmt.Sprintf("Content-Length: %d\r\n\r\n%s", len(tc.order), tc.order)))
			resp, body := c.response()
			if resp.StatusCode != tc.status || tc.size >= 0 && len(body) != tc.size {
				t.Fatalf("%s: status %d with %d bytes", tc.order, resp.StatusCode, len(body))
			}
			if resp.Header.Get("X-Forged") != "" || resp.Header.Get("Date") == "" {
				t.Errorf("%s: headers %v", tc.order, resp.Header)
			}
		}
	}
}

// TestRoutesAnswerAlikeOnBothPaths repeats each request, because the fast path reuses it.
func TestRoutesAnswerAlikeOnBothPaths(t *testing.T) {
	t.Parallel()
	s, n := newRouteServer(t)
	n.must(&clusterpb.Command{Op: &clusterpb.Command_PutMember{PutMember: &clusterpb.PutMember{Member: &clusterpb.Member{
		Id: testNode, Name: "one", ApiAddress: "127.0.0.1:1", PeerAddress: "127.0.0.1:2", GossipAddress: "127.0.0.1:3",
		Os: "linux", Arch: "amd64", Cpus: 2, MemoryBytes: 1 << 30, Runtimes: []string{"go", "http"},
	}}}})
	n.must(&clusterpb.Command{Op: &clusterpb.Command_Deploy{Deploy: &clusterpb.Deploy{App: "default", Name: "web", Config: state.WithDefaults(
		&clusterpb.VersionConfig{Runtime: runtimeinfo.HTTP, Artifacts: []*clusterpb.Artifact{{Os: "linux", Arch: "amd64", Digest: testDigest, Size: 3}}},
	)}}})
	for name, spec := range map[string]string{
		"web":  `{"function":"web","route":"/web/{path+}","auth":"public"}`,
		"shop": `{"function":"echo","route":"$default","auth":"public","domains":["shop.example"]}`,
	} {
		into[wire.Trigger](t, do(s, "PUT", "/v1/apps/default/triggers/"+name, n.admin, spec, wire.HeaderConfirm, "true"), http.StatusOK)
	}
	var slowCalls atomic.Int32
	n.invoke = func(ctx context.Context, req *plugins.Call) (*plugins.Result, error) {
		if ctx.Value(http.LocalAddrContextKey) != nil { // only net/http sets it
			slowCalls.Add(1)
		}
		slices.SortFunc(req.Attributes, func(a, b frame.Attribute) int { return strings.Compare(a.Name, b.Name) })
		resp := answer(req, fmt.Append(nil, req.Attributes, req.Body))
		if resp.Status = http.StatusOK; req.Proxied {
			resp.Stream, resp.Trailer = io.NopCloser(bytes.NewReader(resp.Body)), plugins.Attributes{{Name: "Sum", Value: "1"}}
		}
		return resp, nil
	}
	lender := httptest.NewTLSServer(http.NotFoundHandler())
	lender.Close()
	_, address, _ := listen(t, n, func(c *Config) { c.ClusterTLS = &tls.Config{Certificates: lender.TLS.Certificates} })
	for _, tc := range []struct {
		request, host, serverName, token string
		status                           int
	}{
		{request: "POST " + native, token: n.invoker, status: 200},
		{request: "POST " + native, token: n.invoker, serverName: "node.test", status: 200},
		{request: "POST " + native, token: n.invoker, serverName: "shop.example", status: 421},
		{request: "GET /app/default/private", token: n.invoker, status: 200},
		{request: "GET /app/default/private", status: 401},
		{request: "GET /app/default/orders/a%2F%2Fb?c", serverName: "node.test", status: 200},
		{request: "GET /app/default/orders/../private", status: 400},
		{request: "PUT /app/default/orders/1", status: 405},
		{request: "GET /app/default/robots.txt", status: 203},
		{request: "GET /app/default", status: 307},
		{request: "POST /app/default/web/a//b", status: 200},
		{request: "DELETE /v1/apps", host: "shop.example", status: 200},
		{request: "GET /a//b", host: "shop.example", serverName: "shop.example", status: 200},
	} {
		var answers []string
		for _, slow := range []string{"", "Te: gzip\r\n"} {
			c, before := dial(t, address), slowCalls.Load()
			if tc.serverName != "" {
				c.Conn = tls.Client(c.Conn, &tls.Config{ServerName: tc.serverName, InsecureSkipVerify: true})
				c.r.Reset(c.Conn)
			}
			for range 2 {
				c.send("%s HTTP/1.1\r\nHost: %s\r\nAuthorization: Bearer %s\r\n%s: id\r\n%sContent-Length: 1\r\n\r\nx",
					tc.request, cmp.Or(tc.host, "x"), tc.token, wire.HeaderRequestID, slow)
				resp, body := c.response()
				resp.Header.Del("Date")
				resp.Header.Del("Server-Timing")
				answers = append(answers, fmt.Sprint(resp.Header, body, resp.Trailer))
				if last := answers[len(answers)-1]; resp.StatusCode != tc.status || last != answers[0] {
					t.Errorf("%+v: answer %d is %d %s, and the first was %s", tc, len(answers), resp.StatusCode, last, answers[0])
				}
			}
			if wasSlow := slowCalls.Load() > before; tc.status == 200 && wasSlow != (slow != "") {
				t.Errorf("%+v with the header %q took the wrong path", tc, slow)
			}
		}
	}
}

// The buffer sizes of the packages httpserver and invocation. Tests send bodies on both
// sides of each.
const (
	minFastBuffer, maxFastRequest = 2 << 10, 16 << 10
	smallBody                     = 8 << 10
	flushAt                       = 16 << 10
	watchAfter                    = 250 * time.Millisecond // when the fast path starts to watch for a disconnect
)
