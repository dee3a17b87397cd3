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
func (l *fastListener) accept() {
	for {
		c, err := l.inner.accept()
		if err == nil {
			l.conns.Go(func() { l.serve(c) })
			continue
		}
		select {
		case l.failed <- err: // net/http decides whether the error is temporary
		case <-l.done:
			return
		}
	}
}

// Accept returns the next connection that needs net/http.
func (l *fastListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.others:
		return c, nil
	case err := <-l.failed:
		return nil, err
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close stops accepting. Open connections stay until shutdown.
func (l *fastListener) Close() error {
	l.once.Do(func() { close(l.done) })
	return l.inner.Close()
}

// Addr implements [net.Listener].
func (l *fastListener) Addr() net.Addr { return l.inner.Addr() }

// serve runs one connection until it closes or moves to net/http.
func (l *fastListener) serve(nc *conn) {
	c := newFastConn(l.s, nc)
	l.mu.Lock()
	l.open[c] = struct{}{}
	l.mu.Unlock()
	unread, err := c.serve(&l.closing)
	l.mu.Lock()
	delete(l.open, c)
	l.mu.Unlock()
	if errors.Is(err, errSlowPath) {
		var slow net.Conn = nc
		nc.unread = unread
		if nc.tls = l.s.cfg.TLS != nil && len(unread) > 0 && unread[0] == tlsHandshake; nc.tls {
			slow = tls.Server(nc, l.s.cfg.TLS)
		}
		select {
		case l.others <- slow:
			return
		case <-l.done:
		}
	}
	_ = nc.Close()
}

// abort closes all connections immediately. It does nothing on a nil receiver.
func (l *fastListener) abort() {
	if l == nil {
		return
	}
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	_ = l.Close()
	l.shutdown(ended)
}

// shutdown closes idle connections immediately, and busy ones after their call or when
// ctx is done. It returns when all are closed.
func (l *fastListener) shutdown(ctx context.Context) {
	if l == nil {
		return
	}
	l.closing.Store(true)
	l.each((*fastConn).wake)
	stop := context.AfterFunc(ctx, func() { l.each((*fastConn).abort) })
	l.conns.Wait() // canceled calls return promptly
	stop()
}

func (l *fastListener) each(do func(*fastConn)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for c := range l.open {
		do(c)
	}
}
