package auth

import (
	"context"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster/state"
)

// recheckEvery is how often the credential of an open request is checked again.
const recheckEvery = time.Second

// Watch ends a request once its token or access key is revoked or has expired. The server
// gives each request a Watch, and the code that authenticates the request calls [Track].
// A connection can use one Watch for all its requests. It is safe for concurrent use.
type Watch struct {
	valid func(state.TokenID) bool
	end   func()

	mu    sync.Mutex    // held during end, so that end never runs after Stop
	id    state.TokenID // guarded by mu; empty if nothing is watched
	timer *time.Timer   // guarded by mu
}

type watchKey struct{}

// NewWatch returns a Watch, and a context that carries it. end must not block. If valid is
// nil, the Watch does nothing.
func NewWatch(ctx context.Context, valid func(state.TokenID) bool, end func()) (context.Context, *Watch) {
	w := &Watch{valid: valid, end: end}
	return context.WithValue(ctx, watchKey{}, w), w
}

// Track tells the Watch in ctx, if there is one, who the caller is. The zero Principal stops
// it. So do functions and the node's own token, which cannot be revoked.
func Track(ctx context.Context, caller Principal) {
	w, _ := ctx.Value(watchKey{}).(*Watch)
	if w == nil || w.valid == nil {
		return
	}
	if caller.ID == "" || caller.ID == LocalID || caller.IsFunction() {
		w.Stop()
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.id = caller.ID
	if w.timer == nil {
		w.timer = time.AfterFunc(recheckEvery, w.check)
	} else {
		w.timer.Reset(recheckEvery)
	}
}

// Stop ends the watching until the next Track. Call it when the request has ended.
func (w *Watch) Stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.id != "" {
		w.id = ""
		w.timer.Stop()
	}
}

func (w *Watch) check() {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.id == "":
	case w.valid(w.id):
		w.timer.Reset(recheckEvery)
	default:
		w.end()
	}
}
