package broker

import (
	"fmt"
	"sync"

	"github.com/covey-dev/covey/events"
)

const (
	// batchBytes is when a batch is full. Larger ones gain nothing and hold the log up.
	batchBytes = 256 << 10
	// flights is how many full batches are on their way at once. One leaves disks and
	// processors idle by turns, and more than four add nothing (measured with `make bench`).
	flights = 4
	// waitingBytes bounds what waits in one gatherer.
	waitingBytes = 16 << 20
)

// errClosed is what those get who come too late.
var errClosed = fmt.Errorf("%w: this way to it is closed", events.ErrUnavailable)

// batcher makes batches of what comes: while one is on its way, the next one grows. That
// is what makes a synced write cheap, so another one leaves meanwhile only if it is full.
type batcher[T any] struct {
	// carry takes a batch where it belongs. It may run several times at once.
	carry func(batch []T)
	wg    sync.WaitGroup // the flights

	mu      sync.Mutex // guards the rest
	closed  bool
	flying  int
	waiting []sized[T]
	bytes   int // of what waits
}

// sized is something that waits, with its size in bytes.
type sized[T any] struct {
	it   T
	size int
}

// add takes something, or says why not.
func (g *batcher[T]) add(x sized[T]) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return errClosed
	}
	if g.bytes > 0 && g.bytes+x.size > waitingBytes {
		return events.ErrOverloaded
	}
	g.waiting = append(g.waiting, x)
	g.bytes += x.size
	if g.flying == 0 || g.flying < flights && g.bytes >= batchBytes {
		g.flying++
		g.wg.Go(g.fly)
	}
	return nil
}

// fly carries one batch after another until none is due.
func (g *batcher[T]) fly() {
	for batch := g.take(); len(batch) > 0; batch = g.take() {
		g.carry(batch)
	}
}

// take removes the next batch from what waits. When there is none, the flight ends.
func (g *batcher[T]) take() (batch []T) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.waiting) == 0 || g.flying > 1 && g.bytes < batchBytes {
		g.flying--
		return nil
	}
	size := 0
	for len(batch) < len(g.waiting) && (len(batch) == 0 || size+g.waiting[len(batch)].size <= batchBytes) {
		next := g.waiting[len(batch)]
		size += next.size
		batch = append(batch, next.it)
	}
	if g.waiting = g.waiting[len(batch):]; len(g.waiting) == 0 {
		g.waiting = nil // or the array would grow for ever
	}
	g.bytes -= size
	return batch
}

// close refuses more. What was taken is carried on; see wg.
func (g *batcher[T]) close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = true
}
