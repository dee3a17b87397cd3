package blob

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
)

const (
	// windowChunks is the size of a send window, in chunks. The default's 8 MiB fill a gigabit link with a round trip of 65 ms.
	windowChunks = 8
	// windowWait limits the wait for room. A queue is longer only on a slow link, where a write must not time out behind others.
	windowWait = time.Second
	// A chunk below 1/smallFraction of the window saves little memory by waiting, and does not.
	smallFraction = 64
)

// sendWindows paces the bytes in flight to each node, so that a burst of writes takes little memory. It refuses
// nothing: the hard limits are each request's budget and maxLate.
// Each node has its own window, so that a slow one delays no other. It is safe for concurrent use.
type sendWindows struct {
	size int64

	mu     sync.Mutex
	byNode map[string]*sendWindow // only those in use
}

type sendWindow struct {
	free  *semaphore.Weighted
	users int // guarded by sendWindows.mu
}

// acquire waits until n more bytes fit into a node's window, in the order of arrival.
// It also returns after windowWait, and when ctx is done.
func (ws *sendWindows) acquire(ctx context.Context, node string, n int64) (release func()) {
	if n < ws.size/smallFraction {
		return func() {}
	}
	ctx, cancel := context.WithTimeout(ctx, windowWait)
	defer cancel()
	w := ws.enter(node)
	if w.free.Acquire(ctx, n) != nil {
		ws.leave(node)
		return func() {}
	}
	return func() {
		w.free.Release(n)
		ws.leave(node)
	}
}

func (ws *sendWindows) enter(node string) *sendWindow {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.byNode[node] == nil {
		ws.byNode[node] = &sendWindow{free: semaphore.NewWeighted(ws.size)}
	}
	ws.byNode[node].users++
	return ws.byNode[node]
}

func (ws *sendWindows) leave(node string) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.byNode[node].users--
	if ws.byNode[node].users == 0 {
		delete(ws.byNode, node)
	}
}
