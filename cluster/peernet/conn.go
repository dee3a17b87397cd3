package peernet

import (
	"crypto/tls"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// PeerConn is a connection between two nodes.
type PeerConn interface {
	net.Conn
	// Peer returns the remote node, or "" for a client of an AnyPeer protocol.
	Peer() NodeID
	// ConnectionState returns the details of the TLS session.
	ConnectionState() tls.ConnectionState
}

// PeerOf returns the remote node of a Mux connection. It unwraps connections that have
// a NetConn method.
func PeerOf(c net.Conn) (NodeID, bool) {
	for range 8 { // limit the unwrapping depth
		switch v := c.(type) {
		case PeerConn:
			return v.Peer(), v.Peer() != ""
		case interface{ NetConn() net.Conn }:
			c = v.NetConn()
		default:
			return "", false
		}
	}
	return "", false
}

// keepAlive detects dead peers on idle connections.
var keepAlive = net.KeepAliveConfig{
	Enable:   true,
	Idle:     5 * time.Second,
	Interval: 2 * time.Second,
	Count:    3,
}

// userTimeout is how long data may go unacknowledged before the kernel drops the
// connection. It distinguishes a dead link from a slow peer, whose kernel still
// acknowledges. [Mux.Slack] adds to it.
const userTimeout = 4 * time.Second

// patientTimeout replaces it after [Patient].
const patientTimeout = time.Minute

// unsentBytes limits what waits in a socket to be sent. A small message queues behind no more than that,
// and a write returns as soon as the bytes move.
const unsentBytes = 256 << 10

// Patient keeps a connection of a Mux open through long runs of lost packets, which a full link causes.
// Its owner must notice a dead peer by other means.
func Patient(c net.Conn) {
	if c, ok := c.(*peerConn); ok {
		c.patient.Store(true)
		setUserTimeout(c.socket(), patientTimeout)
	}
}

// socket returns the connection under TLS.
func (c *peerConn) socket() net.Conn {
	if accepted, ok := c.NetConn().(*stranger); ok {
		return accepted.Conn
	}
	return c.NetConn()
}

// peerConn implements PeerConn. onClose removes it from its listener.
type peerConn struct {
	*tls.Conn
	peer    NodeID
	detour  *detour   // set if it was dialed through a relay
	open    *sync.Map // Mux.open
	once    sync.Once
	onClose func(*peerConn)
	ended   func() // if set, Close calls it
	patient atomic.Bool
	// sampled, slack and paced belong to Mux.watchLinks.
	sampled socket
	slack   time.Duration
	paced   bool
}

var _ PeerConn = (*peerConn)(nil)

// Peer implements PeerConn.
func (c *peerConn) Peer() NodeID { return c.peer }

// Close closes the connection without waiting for a peer that has stopped reading. It
// is idempotent.
func (c *peerConn) Close() error {
	var err error
	c.once.Do(func() {
		c.open.Delete(c)
		if c.onClose != nil {
			c.onClose(c)
		}
		if c.ended != nil {
			defer c.ended()
		}
		// tls.Conn.Close waits up to five seconds to write its alert.
		_ = c.Conn.NetConn().SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
		err = c.Conn.Close()
	})
	return err
}

// listener queues the authenticated connections for one protocol.
type listener struct {
	mux    *Mux
	proto  string
	policy PeerPolicy
	queue  chan *peerConn // capacity Backlog; never closed
	done   chan struct{}

	mu     sync.Mutex
	closed bool
	conns  map[*peerConn]struct{} // delivered and not yet closed
}

// newListener returns a listener. The caller registers it with the Mux.
func newListener(m *Mux, proto string, policy PeerPolicy) *listener {
	return &listener{
		mux:    m,
		proto:  proto,
		policy: policy,
		queue:  make(chan *peerConn, m.cfg.Backlog),
		done:   make(chan struct{}),
		conns:  make(map[*peerConn]struct{}),
	}
}

// deliver queues a connection. It returns false if the listener is closed or full.
func (l *listener) deliver(c *peerConn) bool {
	c.onClose = l.release
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return false
	}
	select {
	case l.queue <- c:
		l.conns[c] = struct{}{}
		return true
	default:
		return false
	}
}

// release stops tracking a closed connection.
func (l *listener) release(c *peerConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.conns, c)
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.queue:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener and closes the connections of the protocol.
func (l *listener) Close() error {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return nil
	}
	l.closed = true
	open := slices.Collect(maps.Keys(l.conns))
	close(l.done)
	l.mu.Unlock()

	l.mux.forget(l)
	for _, c := range open {
		_ = c.Close()
	}
	return nil
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return l.mux.Addr() }

// Disown keeps an accepted connection open when its listener closes, for a server that drains.
func Disown(c net.Conn) {
	if c, ok := c.(*peerConn); ok && c.onClose != nil {
		c.onClose(c)
	}
}

// Serve serves up to limit connections at a time until a Mux listener is closed.
func Serve(l net.Listener, limit int, serve func(net.Conn)) {
	var conns sync.WaitGroup
	defer conns.Wait()
	slots := make(chan struct{}, limit)
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		select {
		case slots <- struct{}{}:
			conns.Go(func() {
				defer func() { <-slots; _ = c.Close() }()
				serve(c)
			})
		default:
			_ = c.Close()
		}
	}
}
