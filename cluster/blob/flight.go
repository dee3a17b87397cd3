package blob

import (
	"context"
	"sync"
)

// flightKind distinguishes loads of the same digest.
type flightKind uint8

const (
	flightVerify flightKind = iota
	flightFetch
)

// flightKey identifies a load.
type flightKey struct {
	digest Digest
	kind   flightKind
}

// flights deduplicates concurrent loads, like singleflight. A load is canceled when its
// last caller gives up.
type flights struct {
	base context.Context
	stop context.CancelFunc
	wg   sync.WaitGroup

	mu     sync.Mutex
	active map[flightKey]*flight
	closed bool
}

// flight is a load in progress.
type flight struct {
	done    chan struct{}
	err     error // written before done is closed
	cancel  context.CancelFunc
	waiters int // guarded by flights.mu
}

func (g *flights) init() {
	g.base, g.stop = context.WithCancel(context.Background())
	g.active = map[flightKey]*flight{}
}

// close cancels all loads and waits for them to return.
func (g *flights) close() {
	g.mu.Lock()
	g.closed = true
	g.mu.Unlock()
	g.stop()
	g.wg.Wait()
}

// do starts or joins a load, and waits until it finishes or ctx is done.
func (g *flights) do(ctx context.Context, key flightKey, load func(context.Context) error) error {
	g.mu.Lock()
	if g.closed {
		g.mu.Unlock()
		return ErrClosed
	}
	fl := g.active[key]
	if fl == nil {
		fl = g.startLocked(key, load)
	}
	fl.waiters++
	g.mu.Unlock()

	select {
	case <-fl.done:
		return fl.err
	case <-ctx.Done():
	}
	g.mu.Lock()
	fl.waiters--
	if fl.waiters == 0 {
		fl.cancel()
		// Later callers must not join a canceled load.
		g.removeLocked(key, fl)
	}
	g.mu.Unlock()
	return ctx.Err()
}

// spawn runs f in a goroutine that close waits for, and reports false if it is too late for that.
func (g *flights) spawn(f func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		g.wg.Go(f)
	}
	return !g.closed
}

// startLocked runs a load in a goroutine that close waits for. The load is unregistered
// before its waiters wake, so they cannot rejoin it.
func (g *flights) startLocked(key flightKey, load func(context.Context) error) *flight {
	ctx, cancel := context.WithCancel(g.base)
	fl := &flight{done: make(chan struct{}), cancel: cancel}
	g.active[key] = fl
	g.wg.Go(func() {
		defer cancel()
		fl.err = load(ctx)
		g.mu.Lock()
		g.removeLocked(key, fl)
		g.mu.Unlock()
		close(fl.done)
	})
	return fl
}

// removeLocked unregisters fl, unless another load has replaced it.
func (g *flights) removeLocked(key flightKey, fl *flight) {
	if g.active[key] == fl {
		delete(g.active, key)
	}
}
