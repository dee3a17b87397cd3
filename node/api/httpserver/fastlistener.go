package httpserver

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"sync/atomic"
)

// tlsHandshake is the first byte that a TLS client sends. No HTTP request starts with it.
const tlsHandshake = 0x16

// fastListener serves small invocations and events itself. At the first request of
// another kind, it hands the connection and its buffered bytes to net/http, for which
// it acts as the listener. A TLS handshake counts as such a request.
//
// net/http watches for a client disconnect during every request, which is expensive
// compared with a warm call. The fast path watches only slow calls. It still uses
// net/http's parser, except when a client repeats its previous header.
type fastListener struct {
	s     *Server
	inner *listener

	others chan net.Conn // for net/http
	failed chan error    // errors from the inner listener
	done   chan struct{} // closed by Close
	once   sync.Once

	closing atomic.Bool // connections close after their current call
	conns   sync.WaitGroup

	mu   sync.Mutex
	open map[*fastConn]struct{} // guarded by mu
}

var _ net.Listener = (*fastListener)(nil)

func newFastListener(s *Server, inner *listener) *fastListener {
	q := &fastListener{
		s: s, inner: inner, others: make(chan net.Conn), failed: make(chan error), done: make(chan struct{}),
		open: map[*fastConn]struct{}{},
	}
	q.conns.Go(q.accept)
	return q
}

// accept accepts connections until the listener is closed.
func (q *fastListener) accept() {
	for {
		c, err := q.inner.accept()
		if err == nil {
			q.conns.Go(func() { q.serve(c) })
			continue
		}
		select {
		case q.failed <- err: // net/http decides whether the error is temporary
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

// Close stops accepting. Open connections stay until shutdown.
func (q *fastListener) Close() error {
	q.once.Do(func() { close(q.done) })
	return q.inner.Close()
}

// Addr implements [net.Listener].
func (q *fastListener) Addr() net.Addr { return q.inner.Addr() }

// serve runs one connection until it closes or moves to net/http.
func (q *fastListener) serve(nc *conn) {
	c := newFastConn(q.s, nc)
	q.mu.Lock()
	q.open[c] = struct{}{}
	q.mu.Unlock()
	unread, err := c.serve(&q.closing)
	q.mu.Lock()
	delete(q.open, c)
	q.mu.Unlock()
	if errors.Is(err, errSlowPath) {
		var slow net.Conn = nc
		nc.unread = unread
		if nc.tls = q.s.cfg.TLS != nil && len(unread) > 0 && unread[0] == tlsHandshake; nc.tls {
			slow = tls.Server(nc, q.s.cfg.TLS)
		}
		select {
		case q.others <- slow:
			return
		case <-q.done:
		}
	}
	_ = nc.Close()
}

// abort closes all connections immediately. It does nothing on a nil receiver.
func (q *fastListener) abort() {
	if q == nil {
		return
	}
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	_ = q.Close()
	q.shutdown(ended)
}

// shutdown closes idle connections immediately, and busy ones after their call or when
// ctx is done. It returns when all are closed.
func (q *fastListener) shutdown(ctx context.Context) {
	if q == nil {
		return
	}
	q.closing.Store(true)
	q.each((*fastConn).wake)
	stop := context.AfterFunc(ctx, func() { q.each((*fastConn).abort) })
	q.conns.Wait() // canceled calls return promptly
	stop()
}

func (q *fastListener) each(do func(*fastConn)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for c := range q.open {
		do(c)
	}
}
