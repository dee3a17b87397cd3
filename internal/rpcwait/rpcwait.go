// Package rpcwait limits how long a gRPC call waits for its response to begin, and not how long that takes to arrive.
// The connection's keep-alives notice a peer that dies half-way.
package rpcwait

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/stats"
)

// longest ends even a response that has begun. 4 MiB take that long at 20 kbit/s.
const longest = 30 * time.Minute

type waitKey struct{}

type wait struct {
	timeout time.Duration
	timer   *time.Timer
	begun   func()
	paused  atomic.Bool
}

// WithTimeout returns a context that ends, with the cause [context.DeadlineExceeded], unless a response begins within timeout.
// If that call then fails, the next one gets as long again. begun, which may be nil, must not block.
// On a connection without [Handler], the timeout covers the whole response.
func WithTimeout(ctx context.Context, timeout time.Duration, begun func()) (context.Context, context.CancelFunc) {
	ctx, release := context.WithTimeout(ctx, max(longest, timeout))
	ctx, cancel := context.WithCancelCause(ctx)
	w := &wait{timeout: timeout, begun: begun}
	w.timer = time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })
	return context.WithValue(ctx, waitKey{}, w), func() {
		w.timer.Stop()
		cancel(nil)
		release()
	}
}

// Handler is the stats handler that a client connection needs.
type Handler struct{}

var _ stats.Handler = Handler{}

// HandleRPC implements stats.Handler. gRPC sends a response's header just before its message, and none for an error.
func (Handler) HandleRPC(ctx context.Context, event stats.RPCStats) {
	w, ok := ctx.Value(waitKey{}).(*wait)
	if !ok {
		return
	}
	switch event.(type) {
	case *stats.InHeader:
		w.paused.Store(true)
		w.timer.Stop()
		if w.begun != nil {
			w.begun()
		}
	case *stats.End:
		if w.paused.Swap(false) {
			w.timer.Reset(w.timeout)
		}
	}
}

// TagRPC implements stats.Handler.
func (Handler) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context { return ctx }

// TagConn implements stats.Handler.
func (Handler) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }

// HandleConn implements stats.Handler.
func (Handler) HandleConn(context.Context, stats.ConnStats) {}
