package httpserver

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// fastListener serves small HTTP/1.1 requests itself, with or without TLS. At the first
// request of another kind, it hands the connection and its buffered bytes to net/http, for
// which it acts as the listener.
//
// net/http watches for a client disconnect during every request, which is expensive
// compared with a warm call. The fast path watches only slow calls. It still uses
// net/http's parser, except when a client repeats its previous header.
type fastListener struct {
	s     *Server
	inner *listener
	base  context.Context // of all requests

	others chan net.Conn // for net/http
	failed chan error    // errors from the inner listener
	done   chan struct{} // closed by Close
	once   sync.Once

	closePort func() error   // closes inner and ends accept; it is idempotent
	accepting sync.WaitGroup // counts accept
	newest    time.Time      // when the last connection arrived; accept owns it while it runs

	closing atomic.Bool // connections close after their current call
	conns   sync.WaitGroup

	mu   sync.Mutex
	open map[*fastConn]struct{} // guarded by mu
}

var _ net.Listener = (*fastListener)(nil)

func newFastListener(s *Server, inner *listener, slow *http.Server) *fastListener {
	q := &fastListener{
		s: s, inner: inner, others: make(chan net.Conn), failed: make(chan error), done: make(chan struct{}),
		open: map[*fastConn]struct{}{},
		// Without this value, httputil.ReverseProxy does not abort a response that fails.
		base: context.WithValue(context.Background(), http.ServerContextKey, slow),
	}
	closed := make(chan struct{})
	q.closePort = sync.OnceValue(func() error {
		close(closed)
		return inner.Close()
	})
	q.accepting.Go(func() { q.accept(closed) })
	return q
}

// accept accepts connections until the port is closed.
func (l *fastListener) accept(closed <-chan struct{}) {
	for {
		c, err := l.inner.accept()
		if err == nil {
			l.newest = time.Now()
			l.conns.Go(func() { l.serve(c) })
			continue
		}
		select {
		case <-closed: // the error would stop net/http, which open connections may still need
			return
		default:
		}
		select {
		case l.failed <- err: // net/http decides whether the error is temporary
		case <-closed:
			return
		}
	}
}

// stopAccepting closes the port, and returns the arrival time of the last connection, or zero.
// Open connections can still move to net/http. It must precede shutdown.
func (l *fastListener) stopAccepting() time.Time {
	_ = l.closePort() // Close returns the error
	l.accepting.Wait()
	return l.newest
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
	return l.closePort()
}

// Addr implements [net.Listener].
func (l *fastListener) Addr() net.Addr { return l.inner.Addr() }

// serve runs one connection until it closes or moves to net/http.
func (l *fastListener) serve(nc *conn) {
	c := newFastConn(l, nc)
	l.mu.Lock()
	l.open[c] = struct{}{}
	l.mu.Unlock()
	err := c.serve()
	slow := errors.Is(err, errSlowPath)
	if !slow {
		_ = c.stream.Close() // TLS writes an alert, so abort must still find the connection
	}
	l.mu.Lock()
	delete(l.open, c)
	l.mu.Unlock()
	if slow {
		select {
		case l.others <- c.remainder():
		case <-l.done:
			_ = nc.Close()
		}
	}
}

// abort closes all connections immediately.
func (l *fastListener) abort() {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	l.stopAccepting()
	_ = l.Close()
	l.shutdown(ended)
}

// shutdown closes idle connections immediately, and busy ones after their call or when
// ctx is done. It returns when all are closed. Like [http.Server.Close], it then waits for no call.
func (l *fastListener) shutdown(ctx context.Context) {
	l.closing.Store(true)
	l.each((*fastConn).wake)
	finished := make(chan struct{})
	go func() { // ends with the last call, which the stopping executor ends at the latest
		l.conns.Wait()
		close(finished)
	}()
	select {
	case <-finished:
	case <-ctx.Done():
		l.each((*fastConn).abort)
	}
}

func (l *fastListener) each(do func(*fastConn)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for c := range l.open {
		do(c)
	}
}
