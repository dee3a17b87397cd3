package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/net/http2"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// Strangers attack everything that a node with 512 MiB offers them. Meanwhile a caller with a token
// keeps calling, and another node joins.
func TestIntegrationStrangersCostLittle(t *testing.T) {
	testenv.Slow(t)
	strangersCostLittle(t, false)
}

func TestSoakStrangersCostLittle(t *testing.T) {
	testenv.Slow(t)
	strangersCostLittle(t, true)
}

const (
	strangersLimit = 512 << 20
	// patience is how long an attacker waits for a node that does not read.
	patience = 2 * time.Second
)

// victim is the node under attack.
type victim struct {
	*cluster
	node  *node
	ports map[string]string // addresses by flag

	calls, failed atomic.Int64
	peak          atomic.Int64 // of the daemon's anonymous memory
}

func strangersCostLittle(t *testing.T, long bool) {
	testenv.Root(t)
	testenv.Nodes(t, 2)
	v := newVictim(t)
	v.checkSockets()
	v.checkPeerProtocols("covey-join")
	v.checkRoutes(slices.Collect(maps.Keys(openRoutes())))
	attacks, token := v.attacks(), v.joinToken()

	ctx, stop := context.WithCancel(t.Context())
	var callers sync.WaitGroup
	defer callers.Wait()
	defer stop()
	insecure := &tls.Config{InsecureSkipVerify: true}
	callers.Go(func() { v.keepCalling(ctx, "http", &http.Transport{}) })
	callers.Go(func() {
		v.keepCalling(ctx, "https", &http.Transport{TLSClientConfig: insecure.Clone(), ForceAttemptHTTP2: true})
	})
	callers.Go(func() { v.keepCalling(ctx, "http", &http.Transport{DisableKeepAlives: true}) })
	if long {
		callers.Go(func() {
			v.keepCalling(ctx, "https", &http.Transport{TLSClientConfig: insecure, DisableKeepAlives: true})
		})
	}
	callers.Go(func() {
		// The budget and the connections get a quarter each, and the Go runtime aims at two fifths.
		for backoff.Sleep(ctx, 20*time.Millisecond) && !t.Failed() {
			if v.peak.Store(max(v.peak.Load(), v.node.anonymousMemory())); v.peak.Load() > strangersLimit/4*3 {
				t.Errorf("the daemon took %d MiB", v.peak.Load()>>20)
				v.node.signal(syscall.SIGKILL) // at its limit it would thrash for minutes
			}
		}
	})
	for _, a := range attacks {
		if long {
			v.wave(a, min(30*a.count, 6000), 1, 1) // from the caller's own address
			v.wave(a, min(30*a.count, 6000), 2, 250)
		} else if !a.volleys[0].betweenNodes() { // the siege has those at full size
			v.wave(a, a.count, 2, 8)
		}
	}
	v.siege(attacks, long, func() {
		joiner := newNode(t, "node-2")
		joiner.start("--join", token, "--runtimes", "plugin")
		v.awaitCalls(max(1000-v.calls.Load(), 100)) // fewer cannot show 99.9%
		if long {
			v.awaitCalls(3000)
		}
	})
	stop()
	callers.Wait()

	t.Logf("%d of %d calls failed; the daemon had at most %d MiB", v.failed.Load(), v.calls.Load(), v.peak.Load()>>20)
	if v.failed.Load()*1000 > v.calls.Load() {
		t.Error("fewer than 99.9% of the calls with a token succeeded")
	}
	if log, err := os.ReadFile(v.node.log); err != nil || len(log) > 256<<10 || strings.Contains(string(log), "panic") {
		t.Errorf("the log has a panic, or strangers filled it with %d bytes (%v)", len(log), err)
	}
	testenv.Until(t, "the budget is released", func() bool { return v.metric("covey_inflight_bytes") == 0 })
	if long {
		v.checkDeadlines(attacks)
	}
}

func newVictim(t *testing.T) *victim {
	n := newNode(t, "node-1")
	n.bin, _ = n.limitMemory(strangersLimit)
	v := &victim{node: n, ports: map[string]string{"api": n.api, "peer": n.peer, "gossip": n.gossip}}
	flags := []string{"--init", "--node-memory", "0", "--runtimes", "plugin"}
	for _, name := range []string{"console", "http", "https"} {
		v.ports[name] = loopback.Address(t)
		flags = append(flags, "--"+name, v.ports[name])
	}
	n.start(flags...)
	t.Cleanup(n.kill) // before its cgroup is removed
	v.cluster = &cluster{t: t, nodes: []*node{n}, token: adminToken(t, n)}
	nodetest.Deploy(t, v.client(), "shop/echo", filepath.Join(filepath.Dir(coveyBin), "echo"), wire.FunctionSpec{MemoryBytes: 64 << 20})
	nodetest.Deploy(t, v.client(), "good/echo", filepath.Join(filepath.Dir(coveyBin), "echo"), wire.FunctionSpec{MemoryBytes: 64 << 20})

	issuer := httptest.NewTLSServer(nil) // its certificate is for example.com
	issuer.Close()
	pair, file := issuer.TLS.Certificates[0], filepath.Join(t.TempDir(), "pair.pem")
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: pair.Certificate[0]}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	if err := errors.Join(err, os.WriteFile(file, text, 0o600)); err != nil {
		t.Fatal(err)
	}
	doubling := `{"$ref":"#/$defs/d0","$defs":{"d40":false`
	for i := range 40 {
		doubling += fmt.Sprintf(`,"d%d":{"anyOf":[{"$ref":"#/$defs/d%d"},{"$ref":"#/$defs/d%[2]d"}]}`, i, i+1)
	}
	public := func(name, route string, flags ...string) []string {
		return append([]string{"trigger", "create", "shop/" + name, "echo", "--route", route, "--auth", "public"}, flags...)
	}
	for _, args := range [][]string{
		{"domain", "create", "example.com", "--app", "shop"},
		{"domain", "create", "plain.example", "--app", "shop"},
		{"domain", "import", "example.com", file, file},
		public("site", "/site", "--domains", "example.com,plain.example"),
		public("open", "/open"),
		public("lambda", "/lambda", "--set", "format=lambda"),
		public("order", "POST /order", "--set", "schema="+`{"properties":{"items":{"items":{"type":"object"}}}}`),
		public("doubling", "POST /doubling", "--set", "schema="+doubling+"}}"),
	} {
		v.covey(append(args, "--data-dir", n.dir)...)
	}
	testenv.Poll(t, func() error { return v.call(http.DefaultClient, "http") })
	return v
}

func (v *victim) call(c *http.Client, scheme string) error {
	r, _ := http.NewRequest("POST", scheme+"://"+v.node.api+"/v1/apps/good/functions/echo/invocations", strings.NewReader("hello")) // the URL is valid
	r.Header.Set("Authorization", "Bearer "+v.token)
	resp, err := c.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); err != nil || string(body) != "hello" {
		return fmt.Errorf("%s: %s: %w", resp.Status, body, err)
	}
	return nil
}

// keepCalling calls without retries.
func (v *victim) keepCalling(ctx context.Context, scheme string, transport *http.Transport) {
	c := &http.Client{Timeout: testenv.Timeout, Transport: transport}
	defer c.CloseIdleConnections()
	for backoff.Sleep(ctx, 15*time.Millisecond) {
		if err := v.call(c, scheme); err != nil && v.failed.Add(1) < 10 {
			v.t.Log(err)
		}
		v.calls.Add(1)
	}
}

func (v *victim) awaitCalls(n int64) {
	n += v.calls.Load()
	testenv.Within(v.t, 10*time.Minute, "the caller goes on", func() error {
		if v.calls.Load() < n {
			return errors.New("too few calls")
		}
		return nil
	})
}

func (v *victim) metric(name string) float64 {
	m := regexp.MustCompile(`(?m)^` + name + ` (.*)`).FindStringSubmatch(v.metricsText())
	if m == nil {
		v.t.Fatalf("there is no metric %s", name)
	}
	value, _ := strconv.ParseFloat(m[1], 64) // Prometheus wrote it
	return value
}

// volley is what a stranger sends on one connection. It then neither reads nor closes it.
type volley struct {
	port string
	tls  string // the protocol to negotiate, if any
	udp  bool   // send data in small packets
	data string
}

func (x volley) betweenNodes() bool { return !x.udp && (x.port == "peer" || x.port == "gossip") }

// assault is one kind of attack, against each place where it applies.
type assault struct {
	name    string
	count   int // connections in the short test
	volleys []volley
}

// send connects from an address and sends the volley. It returns nil if the node did not let it.
func (v *victim) send(x volley, from net.IP) net.Conn {
	network := "tcp"
	if x.udp {
		network = "udp"
	}
	raw, err := dialFrom(network, from, v.ports[x.port])
	if err != nil {
		return nil
	}
	conn := raw
	if _ = conn.SetDeadline(time.Now().Add(patience)); x.tls != "" {
		conn = tls.Client(raw, &tls.Config{InsecureSkipVerify: true, ServerName: "example.com", NextProtos: []string{x.tls}, CurvePreferences: []tls.CurveID{tls.X25519}})
	}
	size := 64 << 10
	if x.udp {
		size = 64
	}
	for rest, first := x.data, true; err == nil && (first || rest != ""); rest, first = rest[min(size, len(rest)):], false {
		_, err = io.WriteString(conn, rest[:min(size, len(rest))])
	}
	return raw
}

// wave opens connections from 127.0.0.first and the following addresses, and holds them for a while.
func (v *victim) wave(a assault, count, first, addresses int) {
	conns, began := make([]net.Conn, count), time.Now()
	var next atomic.Int64
	var senders sync.WaitGroup
	for range 64 {
		senders.Go(func() {
			for i := int(next.Add(1) - 1); i < count; i = int(next.Add(1) - 1) {
				conns[i] = v.send(a.volleys[i%len(a.volleys)], net.IPv4(127, 0, 0, byte(first+i/len(a.volleys)%addresses)))
			}
		})
	}
	senders.Wait()
	v.awaitCalls(30)
	held := v.metric("covey_inflight_bytes")
	v.t.Logf("%s, %d times from %d addresses: %.0f MiB reserved, %d MiB used, %v", a.name, count, addresses, held/(1<<20), v.node.anonymousMemory()>>20, time.Since(began).Round(time.Millisecond))
	if held > v.metric("covey_inflight_limit_bytes")/2+1<<20 {
		v.t.Errorf("%s: strangers hold more than half of the budget", a.name)
	}
	for _, conn := range conns {
		if conn != nil {
			_ = conn.Close()
		}
	}
}

// siege keeps all attacks going during meanwhile. It adds slow connections, and keeps all stages
// of the peer and gossip ports full.
func (v *victim) siege(attacks []assault, long bool, meanwhile func()) {
	ctx, stop := context.WithCancel(v.t.Context())
	var attackers sync.WaitGroup
	defer attackers.Wait()
	defer stop()
	pause, full := time.Minute, make(chan struct{}, len(attacks))
	if long {
		pause = 100 * time.Millisecond
	}
	for _, a := range attacks {
		attackers.Go(func() {
			var open []net.Conn
			defer func() {
				for _, conn := range open {
					_ = conn.Close()
				}
			}()
			keep := a.count
			for i, ready := 0, false; ctx.Err() == nil; i++ {
				x := a.volleys[i%len(a.volleys)]
				if conn := v.send(x, net.IPv4(127, 0, 0, byte(2+i%7))); conn != nil {
					open = append(open, conn)
				}
				if len(open) > keep {
					_, open = open[0].Close(), open[1:]
				}
				if i >= keep || !a.volleys[0].betweenNodes() {
					if !ready {
						ready = true
						full <- struct{}{}
					}
					backoff.Sleep(ctx, pause)
				}
			}
		})
	}
	for _, x := range v.slowVolleys() {
		attackers.Go(func() {
			for ctx.Err() == nil {
				v.trickle(ctx, x)
			}
		})
	}
	for range attacks {
		<-full
	}
	meanwhile()
}

// trickle sends a volley and then one byte at a time, until ctx is done or the node hangs up.
func (v *victim) trickle(ctx context.Context, x volley) {
	conn := v.send(x, net.IPv4(127, 0, 0, 9))
	if conn == nil {
		backoff.Sleep(ctx, time.Second)
		return
	}
	defer conn.Close()
	for err := conn.SetDeadline(time.Time{}); err == nil && backoff.Sleep(ctx, 500*time.Millisecond); {
		_, err = conn.Write([]byte("a"))
	}
}

// checkDeadlines expects the node to close every kind of connection by itself.
func (v *victim) checkDeadlines(attacks []assault) {
	ctx, cancel := context.WithTimeout(v.t.Context(), 5*time.Minute)
	defer cancel()
	var open sync.WaitGroup
	defer open.Wait()
	for _, x := range v.slowVolleys() {
		open.Go(func() {
			if v.trickle(ctx, x); ctx.Err() != nil {
				v.t.Errorf("port %s kept a slow connection open: %.80q", x.port, x.data)
			}
		})
	}
	for _, a := range attacks {
		for _, x := range a.volleys {
			if conn := v.send(x, net.IPv4(127, 0, 0, 2)); conn != nil && !x.udp {
				open.Go(func() {
					defer conn.Close()
					deadline, _ := ctx.Deadline()
					_ = conn.SetDeadline(deadline)
					if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
						v.t.Errorf("%s: port %s kept the connection open: %.80q", a.name, x.port, x.data)
					}
				})
			}
		}
	}
}

// target is a request that a stranger may send.
type target struct{ port, tls, method, path, header string }

func (x target) host() string {
	switch x.port {
	case "http":
		return "plain.example" // a domain with a certificate would redirect
	case "https":
		return "example.com"
	}
	return "x"
}

func (x target) request(rest string) volley {
	return volley{port: x.port, tls: x.tls, data: fmt.Sprintf("%s %s HTTP/1.1\r\nHost: %s\r\nOrigin: http://x\r\n%s%s", x.method, x.path, x.host(), x.header, rest)}
}

// openRoutes maps each route that needs no token to the requests that attack it.
func openRoutes() map[string][]target {
	const form = "Content-Type: application/x-www-form-urlencoded\r\n"
	api := func(method, path string) target { return target{port: "api", method: method, path: path} }
	console := func(method, path string) target {
		return target{port: "console", method: method, path: path, header: form}
	}
	return map[string][]target{
		"api /livez":   {api("GET", "/livez")},
		"api /readyz":  {api("GET", "/readyz?verbose")},
		"api /v1/ca":   {api("GET", "/v1/ca"), {port: "api", tls: "http/1.1", method: "GET", path: "/v1/ca"}},
		"api /console": {api("GET", "/console")},
		"api /app/{app}/{path}": {
			api("POST", "/app/shop/open"), api("POST", "/app/shop/order"),
			{port: "http", method: "POST", path: "/site"},
			{port: "https", tls: "http/1.1", method: "POST", path: "/site"},
		},
		"console /{$}":             {console("GET", "/")},
		"console /console/signin":  {console("POST", "/console/signin")},
		"console /console/signout": {console("POST", "/console/signout")},
		"console /console/static/": {console("GET", "/console/static/lib/htmx.min.js")},
	}
}

// targets adds the requests whose credentials are in the body, and some that are refused.
func targets() []target {
	all := []target{
		{port: "api", method: "POST", path: "/v1/code"},
		{port: "api", method: "POST", path: "/s3/shop/files", header: "Content-Type: multipart/form-data; boundary=b\r\n"},
		{port: "api", method: "POST", path: "/", header: "Amz-Sdk-Invocation-Id: 1\r\nContent-Type: application/x-www-form-urlencoded\r\n"},
	}
	for _, name := range slices.Sorted(maps.Keys(openRoutes())) {
		all = append(all, openRoutes()[name]...)
	}
	return all
}

// unfinishedHello announces a ClientHello of 64 KiB in a full record.
const unfinishedHello = "\x16\x03\x01\x40\x00\x01\x00\xff\xff"

// slowVolleys returns the beginnings of slow connections.
func (v *victim) slowVolleys() (all []volley) {
	for port := range v.ports {
		all = append(all, volley{port: port, data: unfinishedHello}, volley{port: port, data: "GET /"})
	}
	for _, x := range targets() {
		if x.tls == "" {
			all = append(all, x.request("Content-Length: 100000\r\n\r\n--b\r\nA: "))
		}
	}
	return all
}

func (v *victim) attacks() []assault {
	onPorts := func(data string, ports ...string) (all []volley) {
		for _, port := range ports {
			all = append(all, volley{port: port, data: data})
		}
		return all
	}
	onTargets := func(rest string) (all []volley) {
		for _, x := range targets() {
			all = append(all, x.request(rest))
		}
		return all
	}
	post := func(path, body string) []volley {
		return []volley{target{port: "api", method: "POST", path: path}.request(fmt.Sprintf("Content-Length: %d\r\n\r\n%s", len(body), body))}
	}
	var fields strings.Builder
	for i := range 8000 {
		fmt.Fprintf(&fields, "%s:\r\n", strconv.FormatInt(int64(i)+36*36, 36))
	}
	unread := onTargets("\r\n")
	for i := range unread {
		unread[i].data = strings.Repeat(unread[i].data, 100)
	}
	status, err := v.status(v.node)
	if err != nil {
		v.t.Fatal(err)
	}
	label := fmt.Sprintf("\xf4%c%s", len(status.ClusterID), status.ClusterID) // memberlist's
	web, filler := []string{"api", "console", "http", "https"}, strings.Repeat("a", 250<<10)
	return append([]assault{
		{"a failure of the schema for each item", 2, post("/app/shop/order", `{"items":[`+strings.Repeat("1,", 200_000)+`1]}`)},
		{"too many values for the schema", 1, post("/app/shop/order", `{"items":[`+strings.Repeat("1,", 3_000_000)+`1]}`)},
		{"an exponential schema", 4, post("/app/shop/doubling", "1")},
		{"a body that grows as an event", 2, post("/app/shop/lambda", strings.Repeat("\x01", 6_000_000))},
		{"silence", 4400, onPorts("", web...)},
		{"silence between nodes", 1100, onPorts("", "peer", "gossip")},
		{"an unfinished handshake", 60, onPorts(unfinishedHello+strings.Repeat("\x16\x03\x01\x40\x00"+filler[:16<<10], 4)[9:60<<10], "api", "console", "https", "peer")},
		{"an unfinished header", 45, onTargets(fields.String())},
		{"an oversized header", 15, onTargets("A: " + filler)},
		{"a large header without its body", 45, onTargets(fields.String() + "Content-Length: 9\r\n\r\n")},
		{"an unfinished body", 90, onTargets("Content-Length: 260000\r\n\r\n--b\r\n" + filler)},
		{"an oversized body", 15, onTargets("Transfer-Encoding: chunked\r\n\r\nfffffff\r\n" + strings.Repeat(filler, 28))},
		{"unread responses", 15, unread},
		{"an oversized gossip message", 20, onPorts(string(binary.BigEndian.AppendUint32([]byte(label+"\x0a"), 20<<20))+filler, "gossip")},
		{"gossip packets", 8, []volley{{port: "gossip", udp: true, data: strings.Repeat((label + filler)[:64], 500) + filler[:32<<10]}}},
	}, http2Attacks()...)
}

func http2Attacks() []assault {
	onTargets := func(fill func(*frames, target)) (all []volley) {
		for _, x := range targets() {
			f := newFrames(http2.Setting{ID: http2.SettingInitialWindowSize}) // no response can be sent
			if fill(f, x); x.tls != "" {
				x.tls = "h2"
			}
			all = append(all, volley{port: x.port, tls: x.tls, data: f.String()})
		}
		return all
	}
	join := func(streams, announced, sent uint32) []volley {
		f := newFrames()
		for id := uint32(1); id < 2*streams; id += 2 {
			f.header(id, false, "POST", "x", "/covey.cluster.v1.JoinService/Join", "content-type", "application/grpc", "te", "trailers")
			_ = f.WriteData(id, false, binary.BigEndian.AppendUint32([]byte{0}, announced))
			for range sent / 8000 {
				_ = f.WriteData(id, false, make([]byte, 8000))
			}
		}
		return []volley{{port: "peer", tls: "covey-join", data: f.String()}}
	}
	return []assault{
		{"stalled streams", 15, onTargets(func(f *frames, x target) {
			for id := uint32(1); id < 500; id += 2 {
				f.header(id, true, x.method, x.host(), x.path, slices.Repeat([]string{"a", ""}, 50)...)
			}
		})},
		{"an unfinished header behind an open stream", 150, onTargets(func(f *frames, x target) {
			f.header(1, false, "POST", x.host(), x.path, "content-length", "1")
			_ = f.WriteHeaders(http2.HeadersFrameParam{StreamID: 3, BlockFragment: f.encode("GET", "x", "/", slices.Repeat([]string{"a", ""}, 1900)...)})
		})},
		{"streams that are reset at once", 8, onTargets(func(f *frames, x target) {
			for id := uint32(1); id < 1000; id += 2 {
				f.header(id, false, x.method, x.host(), x.path)
				_ = f.WriteRSTStream(id, http2.ErrCodeCancel)
			}
		})},
		{"unfinished joins", 270, join(1, 32_000, 24_000)},
		{"oversized joins", 4, join(200, 4<<20, 64_000)},
	}
}
