package httpserver

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
)

// fastListener answers small calls and events on the connections of clients by itself, and leaves
// everything else to net/http: it is the listener of the http.Server, and gives it
// each connection on which something else came, with what was read of it.
//
// It exists because net/http watches the connection during each request for a
// client that leaves, which costs more than a warm call has to spare. Quick watches
// only calls that take long. What a request is, net/http's own parser decides; a
// client that repeats the head of its request is understood without asking it.
type fastListener struct {
	s     *Server
	inner net.Listener

	others chan *replayed // for net/http
	failed chan error     // what accepting failed with
	done   chan struct{}  // closed by Close
	once   sync.Once

	closing atomic.Bool // connections end after their call
	conns   sync.WaitGroup

	mu   sync.Mutex
	open map[*fastConn]struct{} // guarded by mu
}

var _ net.Listener = (*fastListener)(nil)

func newFastListener(s *Server, inner net.Listener) *fastListener {
	q := &fastListener{
		s: s, inner: inner, others: make(chan *replayed), failed: make(chan error), done: make(chan struct{}),
		open: map[*fastConn]struct{}{},
	}
	q.conns.Go(q.accept)
	return q
}

// accept takes connections until the listener is closed.
func (q *fastListener) accept() {
	for {
		c, err := q.inner.Accept()
		if err == nil {
			q.conns.Go(func() { q.serve(c) })
			continue
		}
		select {
		case q.failed <- err: // net/http knows which errors pass, and when to go on
		case <-q.done:
			return
		}
	}
}

// Accept returns the next connection that needs net/http.
func (q *fastListener) Accept() (net.Conn, error) {
	select {
	case c := <-q.others:
		return c, nil
	case err := <-q.failed:
		return nil, err
	case <-q.done:
		return nil, net.ErrClosed
	}
}

// Close stops accepting. Connections go on until shutdown.
func (q *fastListener) Close() error {
	q.once.Do(func() { close(q.done) })
	return q.inner.Close()
}

// Addr is the listener's.
func (q *fastListener) Addr() net.Addr { return q.inner.Addr() }

// serve runs one connection until it ends or is net/http's.
func (q *fastListener) serve(nc net.Conn) {
	c := newFastConn(q.s, nc)
	q.mu.Lock()
	q.open[c] = struct{}{}
	q.mu.Unlock()
	unread, err := c.serve(&q.closing)
	q.mu.Lock()
	delete(q.open, c)
	q.mu.Unlock()
	if errors.Is(err, errSlowPath) {
		select {
		case q.others <- &replayed{Conn: nc, unread: unread}:
			return
		case <-q.done:
		}
	}
	_ = nc.Close()
}

// abort ends everything at once. A nil quick has nothing to end.
func (q *fastListener) abort() {
	if q == nil {
		return
	}
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	_ = q.Close()
	q.shutdown(ended)
}

// shutdown closes connections without a call at once, the others after it, and
// those that are left when ctx ends. It returns when all have ended.
func (q *fastListener) shutdown(ctx context.Context) {
	if q == nil {
		return
	}
	q.closing.Store(true)
	q.each((*fastConn).wake)
	stop := context.AfterFunc(ctx, func() { q.each((*fastConn).abort) })
	q.conns.Wait() // a call whose context has ended does not last
	stop()
}

func (q *fastListener) each(do func(*fastConn)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for c := range q.open {
		do(c)
	}
}

// replayed is a connection of which something was read before.
type replayed struct {
	net.Conn
	unread []byte
}

// Read returns what was read before first.
func (c *replayed) Read(p []byte) (int, error) {
	if len(c.unread) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.unread)
	if c.unread = c.unread[n:]; len(c.unread) == 0 {
		c.unread = nil
	}
	return n, nil
}
