package executor

import (
	"sync"
	"time"
)

// grant is the outcome of waiting: a slot or an error.
type grant struct {
	slot *slot
	err  error
	// waited is the total time spent waiting.
	waited time.Duration
	// cold is true if the instance became ready during the wait, and first if this is
	// its first call.
	cold, first bool
}

// waiter is a queued call. Its channel is buffered, so granting never blocks.
type waiter struct {
	ch         chan grant
	since      time.Time
	prev, next *waiter
	queued     bool
	// waitForMemory keeps the call queued when there is no memory for an instance.
	// Otherwise it fails fast so that it can try another node.
	waitForMemory bool
}

// waitQueue is a FIFO of calls. It is a linked list because any call can be cancelled.
// It is guarded by pool.mu.
type waitQueue struct {
	head, tail    *waiter
	n             int
	memoryWaiters int // number with waitForMemory set
}

// push appends w.
func (q *waitQueue) push(w *waiter) {
	w.prev, w.next, w.queued = q.tail, nil, true
	if q.tail == nil {
		q.head = w
	} else {
		q.tail.next = w
	}
	q.tail = w
	q.n++
	if w.waitForMemory {
		q.memoryWaiters++
	}
}

// pop removes and returns the oldest waiter, or nil.
func (q *waitQueue) pop() *waiter {
	w := q.head
	if w != nil {
		q.remove(w)
	}
	return w
}

// popNewest removes and returns the newest waiter, or nil.
func (q *waitQueue) popNewest() *waiter {
	w := q.tail
	if w != nil {
		q.remove(w)
	}
	return w
}

// remove unlinks w. It returns false if w was already dequeued, in which case its
// channel holds a grant.
func (q *waitQueue) remove(w *waiter) bool {
	if !w.queued {
		return false
	}
	if w.prev == nil {
		q.head = w.next
	} else {
		w.prev.next = w.next
	}
	if w.next == nil {
		q.tail = w.prev
	} else {
		w.next.prev = w.prev
	}
	w.prev, w.next, w.queued = nil, nil, false
	q.n--
	if w.waitForMemory {
		q.memoryWaiters--
	}
	return true
}

// keepAll sets waitForMemory on every waiter.
func (q *waitQueue) keepAll() {
	if q.memoryWaiters == q.n {
		return
	}
	for w := q.head; w != nil; w = w.next {
		w.waitForMemory = true
	}
	q.memoryWaiters = q.n
}

// waiters recycles waiters. Only the owning call returns one, after it is dequeued and
// its channel is empty.
type waiters struct{ pool sync.Pool }

// get returns a waiter with an empty channel.
func (ws *waiters) get(now time.Time) *waiter {
	w, ok := ws.pool.Get().(*waiter)
	if !ok {
		w = &waiter{ch: make(chan grant, 1)}
	}
	w.since = now
	return w
}

// put returns w to the pool.
func (ws *waiters) put(w *waiter) { ws.pool.Put(w) }
