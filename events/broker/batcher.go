package broker

import (
	"fmt"
	"sync"

	"github.com/covey-dev/covey/events"
)

const (
	// batchBytes is the size of a full batch. Larger batches gain nothing and stall the
	// log.
	batchBytes = 256 << 10
	// maxWorkers limits the batches in flight. With one, the disk and CPU take turns
	// idling, and more than four gain nothing (measured with `make bench`).
	maxWorkers = 4
	// maxWaitingBytes limits the backlog of one batcher.
	maxWaitingBytes = 16 << 20
)

// errClosed is returned after close.
var errClosed = fmt.Errorf("%w: shutting down", events.ErrUnavailable)

// batcher implements group commit: items accumulate while a batch is in flight, which
// amortizes the cost of a sync. It sends another batch concurrently only if that batch
// is full.
type batcher[T any] struct {
	// flush sends a batch. It may be called concurrently.
	flush func(batch []T)
	wg    sync.WaitGroup // tracks the workers

	mu      sync.Mutex // guards the rest
	closed  bool
	workers int
	waiting []sized[T]
	bytes   int // total size of waiting
}

// sized is an item with its size in bytes.
type sized[T any] struct {
	item T
	size int
}

// add enqueues an item, unless the batcher is closed or overloaded.
func (g *batcher[T]) add(x sized[T]) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return errClosed
	}
	if g.bytes > 0 && g.bytes+x.size > maxWaitingBytes {
		return events.ErrOverloaded
	}
	g.waiting = append(g.waiting, x)
	g.bytes += x.size
	if g.workers == 0 || g.workers < maxWorkers && g.bytes >= batchBytes {
		g.workers++
		g.wg.Go(g.work)
	}
	return nil
}

// work flushes batches until none is ready.
func (g *batcher[T]) work() {
	for batch := g.take(); len(batch) > 0; batch = g.take() {
		g.flush(batch)
	}
}

// take removes the next batch. If it returns nil, the worker must exit.
func (g *batcher[T]) take() (batch []T) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.waiting) == 0 || g.workers > 1 && g.bytes < batchBytes {
		g.workers--
		return nil
	}
	size := 0
	for len(batch) < len(g.waiting) && (len(batch) == 0 || size+g.waiting[len(batch)].size <= batchBytes) {
		next := g.waiting[len(batch)]
		size += next.size
		batch = append(batch, next.item)
	}
	if g.waiting = g.waiting[len(batch):]; len(g.waiting) == 0 {
		g.waiting = nil // release the backing array
	}
	g.bytes -= size
	return batch
}

// close rejects new items. Accepted items are still flushed; wait on wg for them.
func (g *batcher[T]) close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = true
}
