package executor

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/internal/fairshare"
)

// startLimiter limits the starts that compute at once. The waiting version with the lowest
// recent usage goes first, so a thousand starts of one function cannot starve a single
// start of another.
type startLimiter struct {
	limit int

	mu      sync.Mutex
	running int                   // guarded by mu; slots in use
	queued  int                   // guarded by mu; waiting starts
	queues  []*startQueue         // guarded by mu; one per waiting version, in arrival order
	shares  fairshare.Shares[Key] // guarded by mu; recent slot usage
}

// startQueue holds the waiting starts of one version.
type startQueue struct {
	key     Key
	waiters []chan struct{} // each is closed when granted a slot
}

// enter waits for a start slot. The caller must release it with leave.
func (sl *startLimiter) enter(ctx context.Context, key Key) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	now := time.Now()
	sl.mu.Lock()
	if sl.queued == 0 && sl.running < sl.limit {
		sl.takeLocked(key, now)
		sl.mu.Unlock()
		return nil
	}
	turn := make(chan struct{})
	sl.queueLocked(key, turn)
	sl.serveLocked(now)
	sl.mu.Unlock()
	select {
	case <-turn:
		return nil
	case <-ctx.Done():
	}
	sl.mu.Lock()
	left := sl.dequeueLocked(key, turn)
	sl.mu.Unlock()
	if !left {
		sl.leave(key) // the grant raced with the cancellation
	}
	return ctx.Err()
}

// leave releases a start slot.
func (sl *startLimiter) leave(key Key) {
	now := time.Now()
	sl.mu.Lock()
	defer sl.mu.Unlock()
	sl.running--
	sl.shares.Hold(key, -1, now)
	sl.serveLocked(now)
}

// forget drops the versions that have not started an instance lately.
func (sl *startLimiter) forget(now time.Time) {
	sl.mu.Lock()
	defer sl.mu.Unlock()
	sl.shares.Forget(now)
}

// waiting returns the number of waiting starts.
func (sl *startLimiter) waiting() int {
	sl.mu.Lock()
	defer sl.mu.Unlock()
	return sl.queued
}

func (sl *startLimiter) takeLocked(key Key, now time.Time) {
	sl.running++
	sl.shares.Hold(key, 1, now)
}

func (sl *startLimiter) queueLocked(key Key, turn chan struct{}) {
	sl.queued++
	for _, l := range sl.queues {
		if l.key == key {
			l.waiters = append(l.waiters, turn)
			return
		}
	}
	sl.queues = append(sl.queues, &startQueue{key: key, waiters: []chan struct{}{turn}})
}

// dequeueLocked removes a waiter. It returns false if the waiter was already granted a
// slot.
func (sl *startLimiter) dequeueLocked(key Key, turn chan struct{}) bool {
	for i, l := range sl.queues {
		at := slices.Index(l.waiters, turn)
		if l.key != key || at < 0 {
			continue
		}
		l.waiters = slices.Delete(l.waiters, at, at+1)
		if len(l.waiters) == 0 {
			sl.queues = slices.Delete(sl.queues, i, i+1)
		}
		sl.queued--
		return true
	}
	return false
}

// serveLocked grants the free slots.
func (sl *startLimiter) serveLocked(now time.Time) {
	for sl.queued > 0 && sl.running < sl.limit {
		key, _ := sl.shares.Least(func(yield func(Key) bool) {
			for _, l := range sl.queues {
				if !yield(l.key) {
					return
				}
			}
		}, now)
		at := slices.IndexFunc(sl.queues, func(l *startQueue) bool { return l.key == key })
		turn := sl.queues[at].waiters[0]
		sl.dequeueLocked(key, turn)
		sl.takeLocked(key, now)
		close(turn)
	}
}
