package httpserver

import (
	"context"
	"net/http"
	"time"

	"github.com/covey-dev/covey/node/auth"
)

// serveWatched ends a request of net/http when its credential is revoked. Canceling is not
// enough, because the handler may be blocked on its client or may have hijacked the connection.
func (s *Server) serveWatched(w http.ResponseWriter, r *http.Request) {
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
		control, past := http.NewResponseController(w), time.Unix(1, 0)
		_, _ = control.SetWriteDeadline(past), control.SetReadDeadline(past)
	})
	defer watch.Stop()
	s.serveBudgeted(w, r.WithContext(ctx))
}
