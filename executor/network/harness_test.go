//go:build linux

package network

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"github.com/covey-dev/covey/internal/netpolicy"
	"github.com/covey-dev/covey/test/testenv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// instance is a network namespace in which the test plays the function.
type instance struct {
	*Link
	t      *testing.T
	ns     *os.File
	close  func()
	policy atomic.Pointer[netpolicy.Policy]
	logged sync.Map
}

// newInstance returns an instance with a list, or without an owner if allow is empty.
func newInstance(t *testing.T, cfg Config, allow string) *instance {
	in := &instance{t: t, ns: must(os.Open("/proc/thread-self/ns/net"))}
	defer in.ns.Close()
	in.inside(func() {
		check(unix.Unshare(unix.CLONE_NEWNET))
		check(netlink.LinkSetUp(must(netlink.LinkByName("lo"))))
		in.ns = must(os.Open("/proc/thread-self/ns/net"))
	})
	t.Cleanup(func() { _ = in.ns.Close() })
	in.connect(must(New(cfg)), allow)
	return in
}

func (in *instance) connect(g *Gateway, allow string) {
	var fds []int
	in.inside(func() {
		for _, s := range g.Sockets() {
			fds = append(fds, must(unix.Socket(s.Domain, s.Type, s.Protocol)))
		}
	})
	in.Link = must(g.Connect(fds))
	in.close = sync.OnceFunc(in.Link.Close)
	in.t.Cleanup(in.close)
	if in.allow(allow); allow != "" {
		in.Assign(Owner{App: "shop", Policy: in.policy.Load, Log: func(line string) { in.logged.Store(line, true) }})
	}
}

func (in *instance) allow(list string) {
	in.policy.Store(&netpolicy.Policy{Allow: strings.Fields(list), Private: strings.Fields(list)})
}

func (in *instance) inside(f func()) {
	runtime.LockOSThread()
	home := must(os.Open("/proc/thread-self/ns/net"))
	defer home.Close()
	check(unix.Setns(int(in.ns.Fd()), unix.CLONE_NEWNET))
	f()
	check(unix.Setns(int(home.Fd()), unix.CLONE_NEWNET))
	runtime.UnlockOSThread()
}

func (in *instance) resolver() *net.Resolver {
	return &net.Resolver{PreferGo: true, Dial: func(_ context.Context, network, _ string) (net.Conn, error) {
		return in.dial(network, NameServer+":53")
	}}
}

func (in *instance) dial(network, address string) (conn net.Conn, err error) {
	// Without a fallback, the dialer opens its sockets on this thread.
	dialer := net.Dialer{Resolver: in.resolver(), FallbackDelay: -1, Timeout: testenv.Timeout}
	if in.inside(func() { conn, err = dialer.Dial(network, address) }); err == nil {
		check(conn.SetDeadline(time.Now().Add(testenv.Timeout)))
		in.t.Cleanup(func() { _ = conn.Close() })
	}
	return conn, err
}

// reaches connects and reads the server's greeting.
func (in *instance) reaches(address, greeting string) *net.TCPConn {
	in.t.Helper()
	conn, err := in.dial("tcp", address)
	got := make([]byte, len(greeting))
	if err == nil {
		_, err = io.ReadFull(conn, got)
	}
	if err != nil || string(got) != greeting {
		in.t.Fatalf("%s: got %q, %v, want %q; log: %s", address, got, err, greeting, in.log())
	}
	return conn.(*net.TCPConn)
}

// refused requires that connect itself fails, and that the log has the hint.
func (in *instance) refused(address, hint string) {
	in.t.Helper()
	if _, err := in.dial("tcp", address); !errors.Is(err, unix.ECONNREFUSED) || !strings.Contains(in.log(), hint) {
		in.t.Errorf("%s: got %v, want a refusal with %q; log: %s", address, err, hint, in.log())
	}
}

func (in *instance) log() (text string) {
	for line := range in.logged.Range {
		text += "\n" + line.(string)
	}
	return text
}

func (in *instance) open() int {
	in.mu.Lock()
	defer in.mu.Unlock()
	return len(in.flows)
}

// serve handles the connections to an address until the test ends.
func serve(t *testing.T, address string, handle func(*net.TCPConn)) {
	l := must(net.Listen("tcp", address))
	var wg sync.WaitGroup
	wg.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			context.AfterFunc(t.Context(), func() { _ = conn.Close() })
			wg.Go(func() {
				defer conn.Close()
				handle(conn.(*net.TCPConn))
			})
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		wg.Wait()
	})
}

// greeter speaks first, and echoes its input only after the client's half-close.
func greeter(greeting string) func(*net.TCPConn) {
	return func(conn *net.TCPConn) {
		_, _ = io.WriteString(conn, greeting)
		input, _ := io.ReadAll(conn)
		_, _ = conn.Write(input)
	}
}
