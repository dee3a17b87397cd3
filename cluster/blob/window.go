package blob

import (
	"context"
	"sync"

	"golang.org/x/sync/semaphore"
)

// windowChunks is the size of a send window, in chunks. The default's 8 MiB fill a gigabit link with a round trip of 65 ms.
const windowChunks = 8

// sendWindows limits the bytes in flight to each node, and so the memory of many writes at once.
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

// acquire waits until n more bytes fit into a node's window, in the order of arrival. It fails only with ctx's error.
func (ws *sendWindows) acquire(ctx context.Context, node string, n int64) (release func(), _ error) {
	w := ws.enter(node)
	if err := w.free.Acquire(ctx, n); err != nil {
		ws.leave(node)
		return nil, err
	}
	return func() {
		w.free.Release(n)
		ws.leave(node)
	}, nil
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
