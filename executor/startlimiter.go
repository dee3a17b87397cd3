package executor

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/internal/fairshare"
	"github.com/covey-dev/covey/internal/startlimit"
)

// startLimiter limits concurrent instance starts. The waiting version with the lowest
// recent usage goes first, so a thousand starts of one function cannot starve a single
// start of another.
type startLimiter struct {
	mu        sync.Mutex
	limit     startlimit.Limit      // guarded by mu
	running   int                   // guarded by mu; slots in use
	queued    int                   // guarded by mu; waiting starts
	queues    []*startQueue         // guarded by mu; one per waiting version, in arrival order
	shares    fairshare.Shares[Key] // guarded by mu; recent slot usage
	saturated bool                  // guarded by mu; a start has waited since the last measurement
}

// startQueue holds the waiting starts of one version.
type startQueue struct {
	key     Key
	waiters []chan struct{} // each is closed when granted a slot
}

// enter waits for a start slot. The caller must release it with leave.
func (g *startLimiter) enter(ctx context.Context, key Key) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	now := time.Now()
	g.mu.Lock()
	if g.queued == 0 && g.running < g.limit.Now(now) {
		g.takeLocked(key, now)
		g.mu.Unlock()
		return nil
	}
	turn := make(chan struct{})
	g.queueLocked(key, turn)
	g.serveLocked(now)
	g.mu.Unlock()
	select {
	case <-turn:
		return nil
	case <-ctx.Done():
	}
	g.mu.Lock()
	left := g.dequeueLocked(key, turn)
	g.mu.Unlock()
	if !left {
		g.leave(key) // the grant raced with the cancellation
	}
	return ctx.Err()
}

// leave releases a start slot.
func (g *startLimiter) leave(key Key) {
	now := time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.running--
	g.shares.Hold(key, -1, now)
	g.serveLocked(now)
}

// observe updates the limit from a CPU pressure sample. ok is false if there is no
// sample.
func (g *startLimiter) observe(pressure float64, ok bool, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if ok {
		g.limit.Observe(pressure, g.saturated, now)
	}
	g.saturated = g.queued > 0
	g.shares.Forget(now)
	g.serveLocked(now)
}

// stats returns the current limit and the number of waiting starts.
func (g *startLimiter) stats() (limit, queued int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.limit.Now(time.Now()), g.queued
}

func (g *startLimiter) takeLocked(key Key, now time.Time) {
	g.running++
	g.shares.Hold(key, 1, now)
}

func (g *startLimiter) queueLocked(key Key, turn chan struct{}) {
	g.queued++
	g.saturated = true
	for _, l := range g.queues {
		if l.key == key {
			l.waiters = append(l.waiters, turn)
			return
		}
	}
	g.queues = append(g.queues, &startQueue{key: key, waiters: []chan struct{}{turn}})
}

// dequeueLocked removes a waiter. It returns false if the waiter was already granted a
// slot.
func (g *startLimiter) dequeueLocked(key Key, turn chan struct{}) bool {
	for i, l := range g.queues {
		at := slices.Index(l.waiters, turn)
		if l.key != key || at < 0 {
			continue
		}
		l.waiters = slices.Delete(l.waiters, at, at+1)
		if len(l.waiters) == 0 {
			g.queues = slices.Delete(g.queues, i, i+1)
		}
		g.queued--
		return true
	}
	return false
}

// serveLocked grants the free slots.
func (g *startLimiter) serveLocked(now time.Time) {
	for g.queued > 0 && g.running < g.limit.Now(now) {
		key, _ := g.shares.Least(func(yield func(Key) bool) {
			for _, l := range g.queues {
				if !yield(l.key) {
					return
				}
			}
		}, now)
		at := slices.IndexFunc(g.queues, func(l *startQueue) bool { return l.key == key })
		turn := g.queues[at].waiters[0]
		g.dequeueLocked(key, turn)
		g.takeLocked(key, now)
		close(turn)
	}
}
