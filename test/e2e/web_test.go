package e2e

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"
	"golang.org/x/net/websocket"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/testenv"
)

// site is the test server, either by itself or behind one node. Behind a proxy, addr starts with https://.
type site struct{ addr, prefix string }

func (s site) url(do string) string {
	target := s.addr + s.prefix + "/?do=" + do
	if strings.HasPrefix(target, "https://") {
		return target
	}
	return "http://" + target
}

func (s site) dial() (net.Conn, error) {
	if address, secure := strings.CutPrefix(s.addr, "https://"); secure {
		return tls.Dial("tcp", address, frontTLS())
	}
	return net.Dial("tcp", s.addr)
}

// do sends a request and returns its status and body, or the error's text.
func (s site) do(method, do string, body io.Reader) string {
	r, _ := http.NewRequest(method, s.url(do), body) // the URL is valid
	r.Close = true
	resp, err := (&http.Client{Transport: webClient().Transport, Timeout: testenv.Timeout}).Do(r)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(resp.StatusCode, " ", string(text))
}

func (s site) expect(t *testing.T, method, do string, body io.Reader, prefix string) {
	t.Helper()
	if got := s.do(method, do, body); !strings.HasPrefix(got, prefix) {
		t.Errorf("%s %s: got %.300q, want %q", method, s.url(do), got, prefix)
	}
}

// instance waits until the site responds, and returns the id of the server's process.
func (s site) instance(t *testing.T) (id string) {
	t.Helper()
	testenv.Poll(t, func() error {
		if id = s.do("GET", "id", nil); !strings.HasPrefix(id, "200 ") {
			return errors.New(id)
		}
		return nil
	})
	return id
}

func (s site) webSocket() (*websocket.Conn, error) {
	cfg, _ := websocket.NewConfig("ws"+strings.TrimPrefix(s.url("websocket"), "http"), "http://localhost") // the URL is valid
	cfg.TlsConfig = frontTLS()
	return websocket.DialConfig(cfg)
}

// echo sends a message and reads it back.
func echo(ws *websocket.Conn, size int) error {
	_ = ws.SetDeadline(time.Now().Add(testenv.Timeout))
	sent, got := make([]byte, size), make([]byte, size)
	_, _ = rand.Read(sent)
	if _, err := ws.Write(sent); err != nil {
		return err
	}
	if _, err := io.ReadFull(ws, got); err != nil || !bytes.Equal(got, sent) {
		return cmp.Or(err, errors.New("the message changed"))
	}
	return nil
}

func webappBin() string { return filepath.Join(filepath.Dir(coveyBin), "webapp") }

// deploySite deploys the test server on the first node, as the function APP/web. It returns
// the site as entered through that node and through the second.
func (c *cluster) deploySite(t *testing.T, app string, flags ...string) []site {
	t.Helper()
	dir := t.TempDir()
	program, err := os.ReadFile(webappBin())
	manifest := `{name: web, runtime: http, command: env webapp $PORT, timeout: 5m, nodeSelector: {n: 0},
		triggers: {all: {route: "/{path*}", auth: public}}, app: ` + app + "}"
	if err := errors.Join(err, os.Mkdir(dir+"/bin", 0o755), os.WriteFile(dir+"/bin/webapp", program, 0o755), os.WriteFile(dir+"/covey.yaml", []byte(manifest), 0o644)); err != nil {
		t.Fatal(err)
	}
	testenv.Poll(t, func() error { // the first node may not know yet that the second can store code
		_, err := covey(append([]string{"deploy", dir, "--data-dir", c.nodes[0].dir}, flags...)...)
		return err
	})
	var sites []site
	for _, n := range c.nodes[:2] {
		s := site{strings.TrimPrefix(n.url(), "http://"), "/app/" + app}
		s.instance(t)
		sites = append(sites, s)
	}
	return sites
}

func TestIntegrationWebApps(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Program(t, "env")
	c := newClusterWith(t, 2, func(i int) []string {
		return []string{"--node-label", fmt.Sprint("n=", i), "--apps-domain", "apps.localhost"}
	})
	sites := c.deploySite(t, "shop", "--set=idempotent=true")
	// The order matters: later cases replace the instance and then the version.
	t.Run("only documented headers differ", func(t *testing.T) { testFidelity(t, sites) })
	t.Run("1 GiB passes in constant memory", func(t *testing.T) { testHugeBody(t, c, sites[1]) })
	t.Run("streams", func(t *testing.T) { testStreams(t, sites) })
	t.Run("revocation", func(t *testing.T) { testRevocation(t, c) })
	t.Run("cookies", func(t *testing.T) { testCookies(t, c) })
	t.Run("other ways to call", func(t *testing.T) { testOtherCalls(t, c, sites[1]) })
	t.Run("errors are listed", func(t *testing.T) { testErrorsAreListed(t, c, sites) })
	t.Run("errors in Lambda's format are listed", func(t *testing.T) { testLambdaErrorsAreListed(t, c) })
	t.Run("POST is never resent", func(t *testing.T) { testNoResend(t, c, sites) })
	t.Run("timeouts and deploys", func(t *testing.T) { testLongLived(t, c, sites[1]) })
	t.Run("sessions", func(t *testing.T) { testSessions(t, c) })
	t.Run("uploads are reported", func(t *testing.T) { testUploadsAreReported(t, c) })
}

// transcript is what the client and the server saw of one exchange.
type transcript struct {
	Status          int
	Header, Trailer http.Header
	Body            string
	Seen            struct {
		Line, Body      string
		Header, Trailer http.Header
	}
}

// observe writes a request byte for byte. rest has the other headers and the body.
func (s site) observe(t *testing.T, method, target, rest string) (o transcript) {
	t.Helper()
	conn, err := s.dial()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(testenv.Timeout))
	_, _ = fmt.Fprintf(conn, "%s %s%s HTTP/1.1\r\nHost: shop.test:8080\r\n%s", method, s.prefix, target, rest)
	resp, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: method})
	if err != nil {
		t.Fatalf("%s %s: %v", method, target, err)
	}
	body, err := io.ReadAll(resp.Body)
	if err := errors.Join(err, json.Unmarshal([]byte(resp.Header.Get("X-Seen")), &o.Seen)); err != nil {
		t.Fatalf("%s %s: %s, %.300q, %v", method, target, resp.Status, body, err)
	}
	resp.Header.Del("X-Seen")
	o.Status, o.Header, o.Trailer, o.Body = resp.StatusCode, resp.Header, resp.Trailer, string(body)
	return o
}

func testFidelity(t *testing.T, sites []site) {
	direct := site{addr: loopback.Address(t)}
	_, port, _ := net.SplitHostPort(direct.addr)
	server := exec.Command(webappBin(), port)
	server.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := startProcess(server); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = server.Process.Kill(), server.Wait() }()
	direct.instance(t)
	// The lengths of these lists are coprime, so every request is a new combination.
	methods := []string{"GET", "HEAD", "POST", "PUT", "DELETE", "OPTIONS", "PROPFIND"}
	paths := []string{
		"/", "/a/b/", "/a%20b", "/%C3%A4/%c3%a4", "/ä", "/50%25", "/A%2FP", "//a//b", "/https://example.com/x", "/a|b/{c}%2F", "/%41%7e",
		"/a;v=1,2", "/%ff%0A", "/a%5Cb", "/.well-known/..a", "/v1/functions/f/invocations", "/a+b@c:d/events",
	}
	queries := []string{
		"", "?", "?a=1;b=%zz&&a=+", "?do=file", "?do=untyped", "?do=gzip", "?do=trailers",
		"?do=204", "?do=302", "?do=304", "?do=401", "?do=503", "?do=799",
	}
	headers := []string{
		"", "Authorization: Bearer own\r\n", "Authorization: Basic YTpi\r\nUser-Agent: test\r\n", "Cookie: a=1\r\nCookie: b=2\r\n",
		"Date: Mon, 02 Jan 2006 15:04:05 GMT\r\nX-Amz-Date: 1\r\nX-Call-Id: 2\r\n", "Range: bytes=5-20000\r\n", "If-None-Match: \"one\"\r\n",
		"Accept-Encoding: gzip\r\nTE: trailers\r\nTraceparent: odd\r\n", "X-Empty:\r\nx_under: ä\r\nX-Two: b\r\nX-Two: a\r\n",
		"Origin: https://a.test\r\nAccess-Control-Request-Method: PUT\r\n", "X-Long: " + strings.Repeat("x", 20_000) + "\r\n",
	}
	bodies := []string{
		"\r\n", "Content-Length: 0\r\n\r\n", "Content-Length: 3\r\n\r\n\x00\xff\n", "Content-Length: 300000\r\n\r\n" + strings.Repeat("abc", 100_000),
		"Transfer-Encoding: chunked\r\nTrailer: X-Sum\r\n\r\n2\r\nab\r\n1\r\nc\r\n0\r\nX-Sum: 3\r\n\r\n",
	}
	for i := range 300 {
		pick := func(from []string) string { return from[i%len(from)] }
		method, target, rest := pick(methods), pick(paths)+pick(queries), pick(headers)+pick(bodies)
		want := direct.observe(t, method, target, rest)
		for _, s := range sites {
			got := s.observe(t, method, target, rest)
			maps.Copy(want.Seen.Header, http.Header{
				"X-Forwarded-For": {"127.0.0.1"}, "X-Forwarded-Proto": {"http"}, "X-Forwarded-Host": {"shop.test:8080"},
				"X-Forwarded-Prefix": {s.prefix}, "X-Covey-Trigger": {"all"}, wire.HeaderRequestID: got.Header[wire.HeaderRequestID],
			})
			for _, name := range []string{wire.HeaderRequestID, wire.HeaderVersion, wire.HeaderNode, wire.HeaderStart, "Server-Timing"} {
				if got.Header[name] = got.Header[name][1:]; len(got.Header[name]) == 0 {
					delete(got.Header, name)
				}
			}
			ordinary := strings.Contains(rest, "Content-Length: 3\r") && (method == "POST" || method == "PUT")
			if hasBody := i%len(bodies) >= 2; hasBody && !ordinary {
				want.Seen.Header.Set("Connection", "close")
			}
			if cookies := want.Header["Set-Cookie"]; cookies != nil {
				cookies[0] = "b=2; Path=" + s.prefix
			}
			if diff := gocmp.Diff(want, got); diff != "" {
				t.Fatalf("%s %s %.100q through %s (-direct +Covey):\n%.3000s", method, target, rest, s.addr, diff)
			}
		}
	}
}

// anonymousMemory returns the daemon's resident memory without mapped files, in bytes.
func (n *node) anonymousMemory() (kib int64) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.pid()))
	_, rest, _ := strings.Cut(string(status), "RssAnon:")
	if _, scanErr := fmt.Sscan(rest, &kib); scanErr != nil {
		n.t.Errorf("read the memory of %s: %v", n.name, cmp.Or(err, scanErr))
	}
	return kib << 10
}

func testHugeBody(t *testing.T, c *cluster, s site) {
	const size, step = 1 << 30, 4 << 20
	block, sent, got := make([]byte, step), crc32.NewIEEE(), crc32.NewIEEE()
	_, _ = rand.Read(block)
	var blocks []io.Reader
	for range size / step {
		blocks = append(blocks, bytes.NewReader(block))
		_, _ = sent.Write(block)
	}
	before, growth := []int64{c.nodes[0].anonymousMemory(), c.nodes[1].anonymousMemory()}, make([]int64, 2)
	r, _ := http.NewRequestWithContext(t.Context(), "PUT", s.url("echo"), io.MultiReader(blocks...))
	r.ContentLength = size
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	for err == nil {
		_, err = io.CopyN(got, resp.Body, step)
		for i, n := range c.nodes {
			growth[i] = max(growth[i], (n.anonymousMemory()-before[i])>>20)
		}
	}
	if t.Logf("the daemons grew by %d MiB", growth); !errors.Is(err, io.EOF) || got.Sum32() != sent.Sum32() || slices.Max(growth) >= 64 {
		t.Fatalf("%s, %v, checksum %x, want %x", resp.Status, err, got.Sum32(), sent.Sum32())
	}
	cl := c.client()
	testenv.Until(t, "both directions are metered", func() bool {
		usage, err := cl.Usage(t.Context(), wire.UsageQuery{App: "shop"})
		return err == nil && slices.ContainsFunc(usage.Rows, func(r wire.UsageRow) bool { return min(r.BytesIn, r.BytesOut) >= size })
	})
}

func testStreams(t *testing.T, sites []site) {
	for _, s := range sites {
		resp, err := (&http.Client{Transport: webClient().Transport, Timeout: testenv.Timeout}).Get(s.url("events"))
		if err != nil {
			t.Fatal(err)
		}
		if line, err := bufio.NewReader(resp.Body).ReadString('\n'); line != "data: first\n" {
			t.Errorf("first event of an open stream: %q, %v", line, err)
		}
		_ = resp.Body.Close()
		if frontProgram(t) == "caddy" { // it hides the cut and may hold back the early response, as the guide says
			continue
		}
		s.expect(t, "GET", "truncate", nil, "unexpected EOF")
		conn, err := s.dial()
		if err != nil {
			t.Fatal(err)
		}
		_ = conn.SetDeadline(time.Now().Add(testenv.Timeout))
		_, _ = fmt.Fprintf(conn, "PUT %s/?do=refuse HTTP/1.1\r\nHost: a\r\nContent-Length: 9999999\r\n\r\nstart", s.prefix)
		if line, err := bufio.NewReader(conn).ReadString('\n'); !strings.Contains(line, " 403 ") {
			t.Errorf("response to an unfinished upload: %q, %v", line, err)
		}
		_ = conn.Close()
	}
	for i := range 90 { // more than one instance holds
		ws, err := sites[i%2].webSocket()
		if err != nil {
			t.Fatal(err)
		}
		defer ws.Close()
		if err := echo(ws, 1+i<<10); err != nil {
			t.Fatal(err)
		}
	}
}

func testOtherCalls(t *testing.T, c *cluster, s site) {
	seen := s.observe(t, "GET", "//a%2Fb", "Authorization: Bearer "+c.token+"\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n").Seen
	if h := seen.Header; h["Authorization"] != nil || h["Upgrade"] != nil || h.Get("X-Forwarded-Prefix") != s.prefix || !strings.Contains(seen.Line, `"//a%2Fb"`) {
		t.Errorf("the server saw %+v", seen)
	}
	cl := c.client(c.nodes[1])
	if reply, err := cl.Invoke(t.Context(), &client.Call{App: "shop", Function: "web"}); err != nil || string(reply.Body) != "body" {
		t.Errorf("plain call: %+v, %v", reply, err)
	}
	if _, err := cl.Invoke(t.Context(), &client.Call{App: "shop", Function: "web", ContentType: "503"}); err == nil || !strings.Contains(err.Error(), "HTTP503") {
		t.Errorf("a plain call that gets 503 returned %v, want a function error", err)
	}
	s.expect(t, "GET", "env", nil, "200 true")
	c.awaitSiteLog(t, "asked for the environment")
	if err := cl.PutLimits(t.Context(), "shop", wire.Limits{MaxPayloadBytes: 10}, 0); err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "--max-payload applies to a body of unknown length", func() bool {
		return strings.HasPrefix(s.do("PUT", "", io.LimitReader(rand.Reader, 11)), "413 ")
	})
}

func (c *cluster) awaitSiteLog(t *testing.T, text string) (log string) {
	t.Helper()
	testenv.Until(t, "the log has "+text, func() bool {
		log, _ = covey("logs", "shop/web", "--data-dir", c.nodes[0].dir)
		return strings.Contains(log, text)
	})
	return log
}

func testNoResend(t *testing.T, c *cluster, sites []site) {
	for _, s := range sites {
		s.instance(t) // leaves a connection to reuse
		s.expect(t, "POST", "drop", nil, "502 ")
	}
	sites[1].expect(t, "POST", "crash", nil, "502 ")
	if log := c.awaitSiteLog(t, "crashing"); strings.Count(log, "crashing") != 1 || strings.Count(log, "dropping") != len(sites) {
		t.Errorf("the server got a request twice:\n%s", log)
	}
}

func testLongLived(t *testing.T, c *cluster, s site) {
	s.instance(t)
	first, err := s.webSocket()
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	version := func() string {
		resp, err := http.Head(s.url("id"))
		if err != nil || resp.Body.Close() != nil {
			t.Fatal(err)
		}
		return resp.Header.Get(wire.HeaderVersion)
	}
	old := version()
	c.deploySite(t, "shop", "--yes", "--timeout", "1s", "--set", "idleTTL=1s")
	testenv.Until(t, "the entry node knows the new version", func() bool { return cmp.Or(version(), old) != old })
	if err := echo(first, 1); err != nil {
		t.Errorf("a WebSocket did not get time to finish after a deploy: %v", err)
	}
	// On a busy machine any request may miss so short a timeout, hence the retries.
	var second *websocket.Conn
	testenv.Eventually(t, "a silent WebSocket outlasts the timeout and the idle TTL", func() (err error) {
		if second, err = s.webSocket(); err != nil {
			return err
		}
		_ = second.SetDeadline(time.Now().Add(2 * time.Second))
		_, _ = second.Read(make([]byte, 1))
		return echo(second, 1)
	})
	defer second.Close()
	s.expect(t, "GET", "hang", nil, "504 ")
	_ = second.SetDeadline(time.Now().Add(1500 * time.Millisecond)) // a condemned instance would have one more timeout
	_, _ = second.Read(make([]byte, 1))
	if err := echo(second, 1); err != nil {
		t.Errorf("another client's slow request ended a WebSocket: %v", err)
	}
	c.deploySite(t, "shop", "--yes")
	_ = second.SetDeadline(time.Now().Add(testenv.Timeout))
	if _, err := second.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("a WebSocket of a replaced version ended with %v, want EOF", err)
	}
	_ = first.Close()
	testenv.Eventually(t, "replaced versions stop long before their idle TTL", func() error {
		f, err := c.client().Function(t.Context(), "shop", "web")
		if err == nil && slices.ContainsFunc(f.Placements, func(p wire.Placement) bool { return p.Version != f.Live && p.Instances > 0 }) {
			err = fmt.Errorf("it has %+v", f.Placements)
		}
		return err
	})
}
