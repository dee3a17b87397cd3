package httpserver

import (
	"context"
	"net"
	"net/http"
	"time"

	"github.com/covey-dev/covey/node/auth"
)

// serveWatched ends a request of net/http when its credential is revoked. Canceling is not
// enough, because the handler may be blocked on its client or may have hijacked the connection.
func (s *Server) serveWatched(w http.ResponseWriter, r *http.Request) {
	r = s.cfg.Proxies.Resolve(r)
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	ctx, watch := auth.NewWatch(ctx, s.cfg.Valid, func() {
		// The client must see a failure, so the handler may not end its response first.
		defer cancel()
		if r.ProtoMajor == 1 {
			_ = r.Context().Value(connKey{}).(*conn).Close()
			return
		}
		// Other callers may share the connection, so reset only the stream.
		control := http.NewResponseController(w)
		past := time.Unix(1, 0)
		_ = control.SetWriteDeadline(past)
		_ = control.SetReadDeadline(past)
	})
	defer watch.Stop()
	serve := func() { s.serveBudgeted(w, r.WithContext(ctx)) }
	if r.ProtoAtLeast(1, 1) {
		serve()
		return
	}
	r.Context().Value(connKey{}).(*conn).resetUnlessFinished(serve)
}

// resetUnlessFinished resets the connection if serve panics or the process dies. In HTTP/1.0, which
// nginx speaks by default, closing it would mark a response of unknown length as complete.
func (c *conn) resetUnlessFinished(serve func()) {
	tcp, ok := c.Conn.(*net.TCPConn)
	if !ok {
		serve()
		return
	}
	_ = tcp.SetLinger(0) // it fails only if the connection is closed
	finished := false
	defer func() {
		if finished {
			_ = tcp.SetLinger(-1)
		} else {
			_ = c.Close() // before TLS can announce an orderly end
		}
	}()
	serve()
	finished = true
}
