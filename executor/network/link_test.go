//go:build linux

package network

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/internal/egress"
	"github.com/covey-dev/covey/internal/netpolicy"
	"github.com/covey-dev/covey/test/testenv"
	"github.com/covey-dev/covey/test/testnet"
)

const public, public6, private = testnet.Public + ":25", "[" + testnet.Public6 + "]:25", testnet.Private + ":25"

func TestIntegrationLink(t *testing.T) {
	testenv.Slow(t)
	world := testnet.Enter(t)
	if world == nil {
		return
	}
	serve(t, ":25", greeter("hi"))
	world.SetDNS("mail.example.com", "A "+testnet.Public)
	world.SetDNS("six.example.com", "AAAA "+testnet.Public6)
	for name, test := range map[string]func(*testing.T, *testnet.Net){
		"streams": testStreams, "failures": testFailures, "loopback": testLoopback, "names": testNames, "rebinding": testRebinding,
		"UDP": testUDP, "limit": testLimit, "new policy": testNewPolicy, "reuse": testReuse, "proxy": testProxy, "stalls": testStalls,
		"count": testCount, "search": testSearch,
	} {
		t.Run(name, func(t *testing.T) { test(t, world) })
	}
}

func testStreams(t *testing.T, _ *testnet.Net) {
	var sent, received atomic.Int64
	in := newInstance(t, Config{Meter: func(_, _ string, s, r int64) { sent.Add(s); received.Add(r) }}, "internet")
	data := bytes.Repeat([]byte(rand.Text()), 300_000)
	for _, address := range []string{public, public6, "mail.example.com:25", "six.example.com:25"} {
		conn := in.reaches(address, "hi")
		must(conn.Write(data))
		testenv.Until(t, "an open connection is metered", func() bool { return sent.CompareAndSwap(int64(len(data)), 0) })
		if n := in.Connections(); n != 1 {
			t.Errorf("%d connections are open, want 1", n)
		}
		check(conn.CloseWrite())
		if got, err := io.ReadAll(conn); err != nil || !bytes.Equal(got, data) {
			t.Errorf("%s echoed %d of %d bytes: %v", address, len(got), len(data), err)
		}
		testenv.Until(t, "it is released", func() bool { return in.open() == 0 && received.CompareAndSwap(int64(len(data)+2), 0) })
	}
}

func testFailures(t *testing.T, _ *testnet.Net) {
	in := newInstance(t, Config{}, "internet")
	in.refused(testnet.Public+":26", "failed")
	in.refused(private, "network: [internet, "+private+"]")
	in.refused("[64:ff9b::a09:807]:25", "64:ff9b::a09:807 is a private address")
	serve(t, ":27", func(conn *net.TCPConn) {
		_, _ = conn.Read(make([]byte, 1))
		reset(conn)
	})
	conn := in.reaches(testnet.Public+":27", "")
	must(conn.Write([]byte("x")))
	if _, err := io.ReadAll(conn); !errors.Is(err, unix.ECONNRESET) {
		t.Errorf("the server's reset arrived as %v", err)
	}
	serve(t, ":28", func(*net.TCPConn) { <-t.Context().Done() })
	conn = in.reaches(testnet.Public+":28", "")
	check(conn.CloseWrite())
	reset(conn)
	testenv.Until(t, "a server that never closes holds nothing", func() bool { return in.open() == 0 })
}

func testLoopback(t *testing.T, _ *testnet.Net) {
	in := newInstance(t, Config{}, "internet")
	in.refused("127.0.0.1:25", "network: [internet, 127.0.0.1:25]")
	in.refused(fmt.Sprint("127.0.0.1:", listenPort), "")
	in.allow("internet localhost:25")
	in.reaches("127.0.0.1:25", "hi")
	in.reaches("[::1]:25", "hi")
	in.inside(func() { serve(t, ":25", greeter("own")) })
	for _, address := range []string{"127.0.0.1:25", "[::1]:25", ownAddress4 + ":25"} {
		in.reaches(address, "own")
	}
	in.reaches(public, "hi")
}

func testNames(t *testing.T, world *testnet.Net) {
	in := newInstance(t, Config{}, "*.example.com:25")
	in.refused(public, "not listed")
	in.reaches("MAIL.example.com.:25", "hi")
	in.refused("mail.example.com:26", "mail.example.com:26]")
	in.refused("secret.example.org:25", "secret.example.org:25]")
	if _, err := in.resolver().LookupTXT(t.Context(), "secret.example.org."); err == nil || world.Asked("secret.example.org") {
		t.Errorf("a query for an unlisted name left the node: %v", err)
	}
	_, err := in.dial("tcp", "missing.example.com.:25")
	if e, ok := errors.AsType[*net.DNSError](err); !ok || !e.IsNotFound {
		t.Errorf("a missing name: %v", err)
	}
	world.SetDNS("alias.example.com", "CNAME between.example.org.")
	world.SetDNS("between.example.org", "CNAME mail.example.com.")
	in.reaches("alias.example.com.:25", "hi")
	testenv.Until(t, "the answer has the canonical name", func() bool {
		records := in.answer(new(dns.Msg).SetQuestion("alias.example.com.", dns.TypeA)).Answer
		return len(records) == 3 && records[2].Header().Name == "mail.example.com."
	})
	in.allow("example.net")
	world.SetDNS("_db._tcp.example.net", "SRV 0 0 5432 db.example.net.")
	world.SetDNS("example.net", slices.Repeat([]string{"TXT " + strings.Repeat("x", 200)}, 30)...) // needs TCP
	if _, srv, err := in.resolver().LookupSRV(t.Context(), "db", "tcp", "example.net."); err != nil || srv[0].Port != 5432 {
		t.Errorf("SRV: %v, %v", srv, err)
	}
	if txt, err := in.resolver().LookupTXT(t.Context(), "example.net."); len(txt) != 30 {
		t.Errorf("%d TXT records: %v", len(txt), err)
	}
}

func testSearch(t *testing.T, world *testnet.Net) {
	cfg := &dns.ClientConfig{Servers: []string{testnet.NameServer}, Search: []string{"closed.example", "empty.example", "open.example"}, Ndots: 1}
	policy := newInstance(t, Config{}, "conf conf.empty.example conf.open.example").policy.Load()
	world.SetDNS("conf.closed.example", "TXT closed")
	world.SetDNS("conf.open.example", "TXT open")
	records, _ := search(t.Context(), cfg, policy, dns.Question{Name: "Conf.", Qtype: dns.TypeTXT})
	if len(records) != 1 || records[0].String() != "Conf.\t0\tIN\tTXT\t\"open\"" {
		t.Errorf("got %v", records)
	}
	if world.Asked("conf.closed.example") {
		t.Error("a query for an unlisted name left the node")
	}
}

func testRebinding(t *testing.T, world *testnet.Net) {
	for _, list := range []string{"internet", "evil.example.com", "*.example.com", "evil.example.com:25"} {
		in := newInstance(t, Config{}, list)
		world.SetDNS("evil.example.com", "A "+testnet.Public)
		in.reaches("evil.example.com:25", "hi")
		for _, record := range []string{"A " + testnet.Private, "A " + testnet.Metadata, "A 127.0.0.1", "A 0.0.0.0", "AAAA ::1", "AAAA ::ffff:" + testnet.Private} {
			world.SetDNS("evil.example.com", record)
			in.refused("evil.example.com:25", "refused")
		}
	}
}

func testUDP(t *testing.T, _ *testnet.Net) {
	in := newInstance(t, Config{}, "internet")
	b := make([]byte, 1<<16)
	for _, address := range []string{public, public6, "127.0.0.1:25"} {
		server := must(net.ListenPacket("udp", address))
		defer server.Close()
		check(server.SetDeadline(time.Now().Add(testenv.Timeout)))
		in.allow("internet")
		conn := must(in.dial("udp", address))
		must(conn.Write([]byte("unlisted")))
		if _, err := conn.Read(b); !errors.Is(err, unix.ECONNREFUSED) {
			t.Errorf("unlisted %s: %v", address, err)
		}
		in.allow(address)
		for i := range maxUDPFlows + 1 {
			data := bytes.Repeat([]byte{byte(i)}, i*501)
			conn := must(in.dial("udp", address))
			must(conn.Write(data))
			n, from, err := server.ReadFrom(b)
			check(err)
			must(server.WriteTo(b[:n], from))
			if n, err := conn.Read(b); err != nil || !bytes.Equal(b[:n], data) {
				t.Fatalf("%s echoed %d of %d bytes: %v", address, n, len(data), err)
			}
		}
	}
	if in.open() > maxUDPFlows {
		t.Errorf("%d flows are open", in.open())
	}
}

func testLimit(t *testing.T, _ *testnet.Net) {
	in := newInstance(t, Config{}, "internet")
	in.gateway.mu.Lock()
	in.gateway.free = maxNodeFlows // whatever the descriptor limit
	in.gateway.mu.Unlock()
	// A function that gave up on one connection must not hold up its others.
	abandoned := endpoints{netip.MustParseAddrPort(public), netip.MustParseAddrPort(ownAddress4 + ":9")}.reply(unix.IPPROTO_TCP, tcpHeader)
	in.work.Go(func() { in.handshake(in.ctx, abandoned, make(chan *net.TCPConn, 1)) })
	last := in.reaches(public, "hi")
	var dials errgroup.Group
	dials.SetLimit(16)
	for range MaxFlows - 1 {
		dials.Go(func() error {
			conn, err := in.dial("tcp", public)
			if err == nil {
				_, err = conn.Read(make([]byte, 2))
			}
			return err
		})
	}
	check(dials.Wait())
	in.refused(public, "2048 connections")
	check(last.Close())
	testenv.Until(t, "a connection is released", func() bool { return in.open() < MaxFlows })
	// A server that never closes must not keep the place of a connection that the function has closed.
	serve(t, ":26", func(conn *net.TCPConn) { _, _ = conn.Write([]byte("hi")); <-t.Context().Done() })
	check(in.reaches(testnet.Public+":26", "hi").Close())
	testenv.Poll(t, func() error { _, err := in.dial("tcp", public); return err })
}

// This waits for about 20 seconds.
func TestSoakADeadMachineIsNoticed(t *testing.T) {
	testenv.Slow(t)
	if testnet.Enter(t) == nil {
		return
	}
	serve(t, ":25", greeter("hi"))
	in := newInstance(t, Config{}, "internet")
	idle, busy := in.reaches(public, "hi"), in.reaches(public, "hi")
	check(exec.CommandContext(t.Context(), "nft", "add table ip dead; add chain ip dead in { type filter hook input priority 0; }; add rule ip dead in tcp dport 25 drop").Run())
	must(busy.Write([]byte("query")))
	for _, conn := range []*net.TCPConn{idle, busy} {
		check(conn.SetReadDeadline(time.Now().Add(time.Minute)))
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, unix.ECONNRESET) {
			t.Errorf("got %v, want a reset", err)
		}
	}
}

func testStalls(t *testing.T, _ *testnet.Net) {
	pipes := func() (n int) {
		for _, fd := range must(os.ReadDir("/proc/self/fd")) {
			if target, _ := os.Readlink("/proc/self/fd/" + fd.Name()); strings.HasPrefix(target, "pipe:") {
				n++
			}
		}
		return n / 2
	}
	in, before, data := newInstance(t, Config{}, "internet"), pipes(), bytes.Repeat([]byte(rand.Text()), 300_000)
	serve(t, ":29", func(*net.TCPConn) { <-t.Context().Done() })
	for range 3 * maxSplices {
		conn := in.reaches(testnet.Public+":29", "")
		check(conn.SetWriteBuffer(64 << 10)) // all of TCP gets 84 MiB on a machine with 1 GiB
		check(conn.SetWriteDeadline(time.Now().Add(10 * time.Millisecond)))
		_, _ = conn.Write(data) // as much as fits
	}
	conn := in.reaches(public, "hi")
	must(conn.Write(data))
	check(conn.CloseWrite())
	if got, err := io.ReadAll(conn); err != nil || !bytes.Equal(got, data) {
		t.Errorf("another connection echoed %d of %d bytes: %v", len(got), len(data), err)
	}
	testenv.Eventually(t, "stalled connections hold few pipes", func() error {
		runtime.GC() // closes the pipes in Go's pool
		if n := pipes() - before; n > maxSplices {
			return fmt.Errorf("%d are open", n)
		}
		return nil
	})
}

func testNewPolicy(t *testing.T, _ *testnet.Net) {
	in := newInstance(t, Config{}, "internet")
	kept, cut := in.reaches(public, "hi"), in.reaches(public6, "hi")
	in.allow(public)
	in.Recheck()
	if _, err := io.ReadAll(cut); !errors.Is(err, unix.ECONNRESET) {
		t.Errorf("a connection that is no longer allowed: %v", err)
	}
	must(kept.Write([]byte("x")))
	check(kept.CloseWrite())
	must(kept.Read(make([]byte, 1)))
}

func testReuse(t *testing.T, _ *testnet.Net) {
	in := newInstance(t, Config{}, "mail.example.com")
	conn := in.reaches("mail.example.com:25", "hi")
	in.close()
	if _, err := io.ReadAll(conn); !errors.Is(err, unix.ECONNRESET) {
		t.Errorf("a connection outlived its link: %v", err)
	}
	in.connect(in.gateway, "")
	in.refused(public, "")
	in.close()
	in.connect(in.gateway, "mail.example.com")
	in.refused(public, "not listed") // only the first instance has looked it up
	in.reaches("mail.example.com:25", "hi")
}

func testProxy(t *testing.T, world *testnet.Net) {
	serve(t, ":3128", func(conn *net.TCPConn) {
		r := must(http.ReadRequest(bufio.NewReader(conn)))
		if r.Method != http.MethodConnect || r.Header.Get("Proxy-Authorization") != "Basic YTpi" || r.Host == public6 {
			fmt.Fprint(conn, "HTTP/1.1 403 Forbidden\r\n\r\n")
			return
		}
		fmt.Fprint(conn, "HTTP/1.1 200 OK\r\n\r\n"+r.Host)
	})
	out := egress.DefaultConfig()
	out.Proxy = must(egress.ParseProxy("http://a:b@127.0.0.1:3128"))
	out.Allowed = []netip.Prefix{netip.MustParsePrefix(testnet.Private + "/32")}
	in, destinations := newInstance(t, Config{Proxy: out.Proxy}, "internet "+private), must(egress.New(out))
	defer destinations.Close()
	in.refused(public6, "403 Forbidden")
	for address, greeting := range map[string]string{
		"mail.example.com:25": public, "six.example.com:25": "six.example.com:25", "unknown.example.com:25": "unknown.example.com:25", private: "hi",
	} {
		in.reaches(address, greeting)
		conn := must(destinations.Dial(t.Context(), address, netpolicy.Policy{}))
		if got := must(io.ReadAll(io.LimitReader(conn, int64(len(greeting))))); string(got) != greeting {
			t.Errorf("a destination at %s got %q, want %q", address, got, greeting)
		}
		check(conn.Close())
	}
	world.SetDNS("inside.example.com", "A "+testnet.Metadata)
	for _, host := range []string{"inside.example.com", "metadata.google.internal", "0x7f.0x1", "2130706433", "a.localhost"} {
		_, err := in.dial("tcp", host+".:25")
		if _, other := destinations.Dial(t.Context(), host+".:25", netpolicy.Policy{}); err == nil || other == nil {
			t.Errorf("%s: a function got %v and a destination %v", host, err, other)
		}
	}
}

func TestOneAppCannotTakeAllConnections(t *testing.T) {
	t.Parallel()
	g := must(New(Config{}))
	g.free = 10
	for range 5 {
		check(g.acquire("greedy"))
	}
	if greedy, other := g.acquire("greedy"), g.acquire("other"); greedy == nil || other != nil {
		t.Errorf("the greedy app got %v, and another %v", greedy, other)
	}
}

func FuzzPacket(f *testing.F) {
	for _, address := range []string{public, public6} {
		a := netip.MustParseAddrPort(address)
		f.Add(endpoints{a, a}.datagram([]byte("odd")).encode())
		f.Add(endpoints{a, a}.reply(unix.IPPROTO_TCP, tcpHeader).encode())
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if p, ok := parsePacket(b); ok {
			p.refusal().encode()
			if again, ok := parsePacket(p.encode()); !ok || again.endpoints != p.endpoints {
				t.Errorf("%v became %v", p, again)
			}
		}
	})
}

func testCount(t *testing.T, _ *testnet.Net) {
	var open atomic.Int64
	in := newInstance(t, Config{Connected: func(_, _ string, _ netpolicy.Destination, n int) { open.Store(int64(n)) }}, "internet "+private)
	connect := func(address string, want int64) *net.TCPConn {
		t.Helper()
		conn := in.reaches(address, "hi")
		if got := open.Load(); got != want {
			t.Errorf("%d connections to %s, want %d", got, address, want)
		}
		return conn
	}
	connect(public, 1)
	connect(private, 1)
	check(connect(public, 2).Close())
	testenv.Until(t, "the connection ends", func() bool { return in.open() == 2 })
	connect(public, 2)
}
