package broker

import (
	"fmt"
	"sync"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/workers"
)

const (
	// batchBytes is the size of a full batch. Larger batches gain nothing and stall the
	// log.
	batchBytes = 256 << 10
	// maxWorkers limits the batches in flight.
	maxWorkers = 16
	// linger is how long a partial batch waits for the previous one. On a LAN, the previous batch
	// completes within this time. On a WAN, waiting longer would cost a round trip.
	linger = 5 * time.Millisecond
	// maxWaitingBytes limits the backlog of one batcher.
	maxWaitingBytes = 16 << 20
)

var errOverloaded = errdefs.New(errdefs.ErrOverloaded, "the event broker is overloaded")

// errClosed is returned after close.
var errClosed = fmt.Errorf("%w: shutting down", events.ErrUnavailable)

// batcher implements group commit: items accumulate while a batch is in flight, which
// amortizes the cost of a sync. It sends another batch concurrently only if that batch
// is full, or after linger.
type batcher[T any] struct {
	// flush sends a batch. It may be called concurrently.
	flush func(batch []T)
	wg    workers.Group

	mu        sync.Mutex // guards the rest
	closed    bool
	workers   int
	sentAt    time.Time // of the last batch
	lingering bool      // a timer will call startLocked
	waiting   []sized[T]
	bytes     int // total size of waiting
}

// sized is an item with its size in bytes.
type sized[T any] struct {
	item T
	size int
}

// add enqueues an item, unless the batcher is closed or overloaded.
func (b *batcher[T]) add(x sized[T]) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return errClosed
	}
	if b.bytes > 0 && b.bytes+x.size > maxWaitingBytes {
		return errOverloaded
	}
	b.waiting = append(b.waiting, x)
	b.bytes += x.size
	b.startLocked()
	return nil
}

// startLocked starts a worker for the waiting items, now or after linger.
func (b *batcher[T]) startLocked() {
	switch {
	case len(b.waiting) == 0 || b.workers == maxWorkers:
	case b.dueLocked(b.workers):
		b.workers++
		b.wg.Go(b.work)
	case !b.lingering:
		b.lingering = true
		time.AfterFunc(linger-time.Since(b.sentAt), func() {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.lingering = false
			b.startLocked()
		})
	}
}

// dueLocked reports whether to send the waiting items now, given the number of batches in flight.
func (b *batcher[T]) dueLocked(inFlight int) bool {
	return inFlight == 0 || b.bytes >= batchBytes || time.Since(b.sentAt) >= linger
}

// work flushes batches until none is ready.
func (b *batcher[T]) work() {
	for batch := b.take(); len(batch) > 0; batch = b.take() {
		b.flush(batch)
	}
}

// take removes the next batch. If it returns nil, the worker must exit.
func (b *batcher[T]) take() (batch []T) {
	b.mu.Lock()
	defer b.mu.Unlock()
	defer b.startLocked() // for what is left
	if len(b.waiting) == 0 || !b.dueLocked(b.workers-1) {
		b.workers--
		return nil
	}
	size := 0
	for _, next := range b.waiting {
		if len(batch) > 0 && size+next.size > batchBytes {
			break
		}
		size += next.size
		batch = append(batch, next.item)
	}
	b.waiting = b.waiting[len(batch):]
	if len(b.waiting) == 0 {
		b.waiting = nil // release the backing array
	}
	b.bytes -= size
	b.sentAt = time.Now()
	return batch
}

// close rejects new items. Accepted items are still flushed; wait on wg for them.
func (b *batcher[T]) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
}
