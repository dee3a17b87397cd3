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
	queue   []waitingStart        // guarded by mu; in arrival order
	shares  fairshare.Shares[Key] // guarded by mu; recent slot usage
}

type waitingStart struct {
	key     Key
	granted chan struct{} // closed when it has a slot
}

// enter waits for a start slot. The caller must release it with leave.
func (sl *startLimiter) enter(ctx context.Context, key Key) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	w := waitingStart{key, make(chan struct{})}
	sl.mu.Lock()
	sl.queue = append(sl.queue, w)
	sl.serveLocked(time.Now())
	sl.mu.Unlock()
	select {
	case <-w.granted:
		return nil
	case <-ctx.Done():
	}
	sl.mu.Lock()
	at := slices.Index(sl.queue, w)
	if at >= 0 {
		sl.queue = slices.Delete(sl.queue, at, at+1)
	}
	sl.mu.Unlock()
	if at < 0 {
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
	return len(sl.queue)
}

// serveLocked grants the free slots.
func (sl *startLimiter) serveLocked(now time.Time) {
	for len(sl.queue) > 0 && sl.running < sl.limit {
		key, _ := sl.shares.Least(func(yield func(Key) bool) {
			for _, w := range sl.queue {
				if !yield(w.key) {
					return
				}
			}
		}, now)
		at := slices.IndexFunc(sl.queue, func(w waitingStart) bool { return w.key == key })
		close(sl.queue[at].granted)
		sl.queue = slices.Delete(sl.queue, at, at+1)
		sl.running++
		sl.shares.Hold(key, 1, now)
	}
}
