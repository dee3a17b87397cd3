package clustertest

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/gossip/gossiptest"
	"github.com/covey-dev/covey/test/loopback"
	"github.com/covey-dev/covey/test/memnet"
	"github.com/covey-dev/covey/test/testenv"
)

// network connects the peer ports of a fleet. Each node dials through its own link, so
// the network knows both ends of every connection.
type network struct {
	// memory and gossip are nil on real sockets.
	memory *memnet.Network
	gossip *gossiptest.Network

	mu    sync.Mutex
	links []*link
}

// link is one node's attachment to the network.
type link struct {
	net *network
	// Guarded by net.mu.
	address string
	cut     bool
	frozen  bool           // While it is cut, connections to it never time out.
	mtu     int            // If set, a larger read or write blackholes its connection.
	blocked map[*link]bool // Links that this node cannot dial.
	conns   map[*faultConn]struct{}
}

func newNetwork() *network {
	if testenv.Simulated() {
		return &network{memory: &memnet.Network{}, gossip: gossiptest.NewNetwork(0, time.Millisecond)}
	}
	return &network{}
}

// address returns an unused host:port.
func (n *network) address(t testing.TB) string {
	if n.memory != nil {
		return n.memory.Address()
	}
	return loopback.Address(t)
}

func (n *network) connect(ctx context.Context, address string) (net.Conn, error) {
	if n.memory != nil {
		return n.memory.Dial(ctx, address)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

func (n *network) join() *link {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := &link{net: n, conns: map[*faultConn]struct{}{}, blocked: map[*link]bool{}}
	n.links = append(n.links, l)
	return l
}

// listen records a node's address.
func (l *link) listen(address string) {
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	l.address = address
}

// isolate disconnects or reconnects a link. Existing connections stay dead, because
// they have lost data.
func (n *network) isolate(l *link, cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l.cut = cut
	if !cut {
		return
	}
	for _, other := range n.links {
		for w := range other.conns {
			if w.from == l || w.to == l {
				w.blackhole()
			}
		}
	}
}

// oneWay blocks or unblocks connections in one direction.
func (n *network) oneWay(from, to *link, cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	from.blocked[to] = cut
	if !cut {
		return
	}
	for w := range from.conns {
		if w.to == to {
			w.blackhole()
		}
	}
}

// cutLocked reports whether traffic from l to the given link is blocked.
func (l *link) cutLocked(to *link) bool {
	return l.cut || (to != nil && (to.cut || l.blocked[to]))
}

// dial connects to another node's peer port. Across a partition it hangs until ctx is
// done.
func (l *link) dial(ctx context.Context, address string) (net.Conn, error) {
	l.net.mu.Lock()
	to := l.net.atLocked(address)
	cut := l.cutLocked(to)
	l.net.mu.Unlock()
	if cut {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	conn, err := l.net.connect(ctx, address)
	if err != nil {
		return nil, err
	}
	w := &faultConn{Conn: conn, from: l, to: to, dead: make(chan struct{}), closed: make(chan struct{})}
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	if l.cutLocked(to) {
		w.blackhole()
	}
	l.conns[w] = struct{}{}
	return w, nil
}

func (n *network) atLocked(address string) *link {
	for _, l := range n.links {
		if l.address == address {
			return l
		}
	}
	return nil
}

// faultConn is a connection that can start dropping traffic without the peer being
// notified.
type faultConn struct {
	net.Conn
	from, to *link

	once   sync.Once
	dead   chan struct{}
	closed chan struct{}
	mu     sync.Mutex
	read   time.Time // The read deadline, for reads that hang.
}

// blackhole starts dropping traffic. A pending read is interrupted and then hangs.
func (w *faultConn) blackhole() {
	w.once.Do(func() {
		close(w.dead)
		_ = w.Conn.SetReadDeadline(time.Now())
	})
}

// either reports whether test holds for one end of the connection.
func (w *faultConn) either(test func(*link) bool) bool {
	w.from.net.mu.Lock()
	defer w.from.net.mu.Unlock()
	return test(w.from) || w.to != nil && test(w.to)
}

func (w *faultConn) checkMTU(size int) {
	if w.either(func(l *link) bool { return l.mtu > 0 && size > l.mtu }) {
		w.blackhole()
	}
}

func (w *faultConn) blackholed() bool {
	select {
	case <-w.dead:
		return true
	default:
		return false
	}
}

// Read implements net.Conn.
func (w *faultConn) Read(p []byte) (int, error) {
	n, err := w.Conn.Read(p)
	w.checkMTU(n)
	if w.blackholed() {
		w.mu.Lock()
		limit := 3 * time.Second // Simulates TCP_USER_TIMEOUT.
		if w.either(func(l *link) bool { return l.frozen }) {
			limit = time.Hour
		}
		if !w.read.IsZero() {
			limit = min(limit, time.Until(w.read))
		}
		w.mu.Unlock()
		select {
		case <-time.After(limit):
		case <-w.closed:
		}
		_ = w.Conn.Close()
		return 0, net.ErrClosed
	}
	return n, err
}

// Write implements net.Conn. A blackholed connection discards the data.
func (w *faultConn) Write(p []byte) (int, error) {
	w.checkMTU(len(p))
	if w.blackholed() {
		return len(p), nil
	}
	return w.Conn.Write(p)
}

// SetReadDeadline implements net.Conn.
func (w *faultConn) SetReadDeadline(t time.Time) error {
	w.mu.Lock()
	w.read = t
	w.mu.Unlock()
	if w.blackholed() {
		return nil
	}
	return w.Conn.SetReadDeadline(t)
}

// SetDeadline implements net.Conn.
func (w *faultConn) SetDeadline(t time.Time) error {
	if w.blackholed() {
		return nil
	}
	w.mu.Lock()
	w.read = t
	w.mu.Unlock()
	return w.Conn.SetDeadline(t)
}

// Close implements net.Conn.
func (w *faultConn) Close() error {
	w.from.net.mu.Lock()
	if _, open := w.from.conns[w]; open {
		close(w.closed)
	}
	delete(w.from.conns, w)
	w.from.net.mu.Unlock()
	return w.Conn.Close()
}
