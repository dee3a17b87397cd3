package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"go.uber.org/goleak"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/testenv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// network lets links in one process reach each other by node id. A connection
// begins with the dialler's id, which is what mTLS does in a real node.
type network struct {
	mu        sync.Mutex
	addresses map[state.NodeID]string
	open      map[state.NodeID][]net.Conn // by the node dialled
	// wrap changes a connection on the dialler's side.
	wrap func(net.Conn) net.Conn
	cut  bool // refuse to dial
	// pipes connects nodes started afterwards in memory, for tests that use fake time.
	pipes     bool
	listeners map[state.NodeID]*pipeListener
}

// pipeListener accepts connections that are made in memory.
type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

var _ net.Listener = (*pipeListener)(nil)

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *pipeListener) Addr() net.Addr { return &net.UnixAddr{Net: "pipe"} }

func (l *pipeListener) dial(ctx context.Context) (net.Conn, error) {
	ours, theirs := net.Pipe()
	select {
	case l.conns <- theirs:
		return ours, nil
	case <-l.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func newNetwork() *network {
	return &network{
		addresses: map[state.NodeID]string{}, open: map[state.NodeID][]net.Conn{}, listeners: map[state.NodeID]*pipeListener{},
	}
}

// listen makes a node reachable.
func (n *network) listen(t testing.TB, id state.NodeID) (net.Listener, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.pipes {
		n.listeners[id] = &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
		return n.listeners[id], nil
	}
	l, err := net.Listen("tcp", loopback.Address(t))
	if err == nil {
		n.addresses[id] = l.Addr().String()
	}
	return l, err
}

// reach connects to a node.
func (n *network) reach(ctx context.Context, id state.NodeID) (net.Conn, error) {
	n.mu.Lock()
	address, listener, cut := n.addresses[id], n.listeners[id], n.cut
	n.mu.Unlock()
	if !cut && listener != nil {
		return listener.dial(ctx)
	}
	if cut || address == "" {
		return nil, errors.New("no route")
	}
	var d net.Dialer
	return d.DialContext(ctx, "tcp", address)
}

func (n *network) dial(from state.NodeID) func(context.Context, state.NodeID) (net.Conn, error) {
	return func(ctx context.Context, to state.NodeID) (net.Conn, error) {
		c, err := n.reach(ctx, to)
		if err != nil {
			return nil, err
		}
		if _, err := c.Write(append([]byte{byte(len(from))}, from...)); err != nil {
			return nil, err
		}
		n.mu.Lock()
		wrap := n.wrap
		n.mu.Unlock()
		if wrap != nil {
			c = wrap(c)
		}
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.cut { // since the dial began, so setCut has missed this connection
			return nil, errors.Join(errors.New("no route"), c.Close())
		}
		n.open[to] = append(n.open[to], c)
		return c, nil
	}
}

// setCut blocks or unblocks dialing. Blocking also breaks open connections.
func (n *network) setCut(cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut = cut
	if !cut {
		return
	}
	for _, conns := range n.open {
		for _, c := range conns {
			_ = c.Close()
		}
	}
	clear(n.open)
}

func peerID(c net.Conn) (state.NodeID, error) {
	var size [1]byte
	if _, err := io.ReadFull(c, size[:]); err != nil {
		return "", err
	}
	id := make([]byte, size[0])
	_, err := io.ReadFull(c, id)
	return state.NodeID(id), err
}

// start runs a link until the test ends.
func (n *network) start(t testing.TB, id state.NodeID, handler Handler, change ...func(*Config)) *Link {
	t.Helper()
	l, _ := n.startStoppable(t, id, handler, change...)
	return l
}

func (n *network) startStoppable(t testing.TB, id state.NodeID, handler Handler, change ...func(*Config)) (*Link, func()) {
	t.Helper()
	listener, err := n.listen(t, id)
	if err != nil {
		t.Fatal(err)
	}
	cfg := DefaultConfig()
	cfg.Self, cfg.Dial, cfg.Listener, cfg.PeerID, cfg.Handler = id, n.dial(id), listener, peerID, handler
	cfg.BackoffMax = 100 * time.Millisecond
	cfg.Logger = zerolog.Nop()
	cfg.Budget = budget.New(1 << 40)
	for _, f := range change {
		f(&cfg)
	}
	l, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- l.Run(ctx) }()
	var once sync.Once
	var peers map[state.NodeID]*peer // a stopped link forgets them
	stop := func() {
		once.Do(func() {
			l.mu.RLock()
			peers = maps.Clone(l.peers)
			l.mu.RUnlock()
			cancel()
			if err := <-done; err != nil {
				t.Errorf("Run: %v", err)
			}
		})
	}
	t.Cleanup(func() { // it polls, because callers outlive Run
		testenv.Eventually(t, "the counters are back at zero", func() error { return l.leftovers(peers) })
	})
	t.Cleanup(stop)
	testenv.Poll(t, func() error {
		l.mu.RLock()
		defer l.mu.RUnlock()
		if l.ctx == nil {
			return errors.New("not running")
		}
		return nil
	})
	return l, stop
}

// leftovers returns an error if the link still counts a call or its bytes.
func (l *Link) leftovers(peers map[state.NodeID]*peer) error {
	calls := 0
	for _, p := range peers {
		p.proxied.mu.Lock()
		calls += int(p.inFlight.Load()) + p.proxied.total + len(p.proxied.apps)
		p.proxied.mu.Unlock()
	}
	if bytes := l.cfg.Budget.Used(); calls != 0 || bytes != 0 {
		return fmt.Errorf("%v places and %d bytes are left over", calls, bytes)
	}
	return nil
}

// echo returns the body and reports the hop count in the load.
func echo(_ context.Context, _ state.NodeID, c *plugins.Call) (*plugins.Result, error) {
	return &plugins.Result{
		Result: frame.Result{ContentType: c.ContentType},
		Body:   c.Body,
		Load:   &capacity.Load{InFlight: 1, Free: 3, Instances: 4},
	}, nil
}

// states records the OnState callbacks.
type states struct {
	mu  sync.Mutex
	all []string
}

func (s *states) record(node state.NodeID, up bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all = append(s.all, fmt.Sprintf("%s:%v", node, up))
}

func (s *states) last() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.all) == 0 {
		return ""
	}
	return s.all[len(s.all)-1]
}

func (s *states) wait(t testing.TB, want string) {
	t.Helper()
	testenv.Poll(t, func() error {
		if got := s.last(); got != want {
			return fmt.Errorf("last state is %q, want %q", got, want)
		}
		return nil
	})
}

func newCall(body string) *plugins.Call {
	return &plugins.Call{Invoke: frame.Invoke{RequestID: "01J", App: "default", Function: "f", Version: 1, Attempt: 1}, Body: []byte(body)}
}

// counter counts the calls that a handler saw.
type counter struct{ n atomic.Int64 }

func (c *counter) wrap(h Handler) Handler {
	return func(ctx context.Context, from state.NodeID, call *plugins.Call) (*plugins.Result, error) {
		c.n.Add(1)
		return h(ctx, from, call)
	}
}

// Up reports whether there is a link to the node right now.
func (l *Link) Up(node state.NodeID) bool {
	l.mu.RLock()
	p := l.peers[node]
	l.mu.RUnlock()
	return p != nil && p.pick() != nil
}
