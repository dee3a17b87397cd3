package executor

import (
	"cmp"
	"sync"
	"time"

	"github.com/covey-dev/covey/executor/scale"
)

const (
	// maxQueueBytes bounds the payloads in one queue.
	maxQueueBytes = 128 << 20
	// minQueueWait is the queue's time limit for all but slow functions.
	minQueueWait = 15 * time.Second
	// standingQueue is the wait after which a queue's length predicts its time.
	standingQueue = time.Second
)

// queueWait returns how long a call may wait behind other calls.
func (s *Spec) queueWait() time.Duration { return max(minQueueWait, s.Timeout/2) }

// admitLocked refuses a call that exceeds the queue's size or time, or that meets lasting overload.
func (p *pool) admitLocked(spec *Spec, now time.Time, d demand) error {
	if p.queue.n > 0 && p.queue.bytes+d.payload > maxQueueBytes {
		return overloaded(spec, "waiting calls hold %d MiB, and the limit is %d MiB", p.queue.bytes>>20, maxQueueBytes>>20)
	}
	if d.backlog { // its queueing slows its backlog down
		return nil
	}
	callers := p.queue.callers()
	// Calls that compute begin in bursts, so at any moment fewer may run than the CPUs can serve.
	running := max(p.instances.inFlight, min(p.instances.ready*p.concurrency(), int(p.cpu.Share)+1))
	slots := max(running+p.instances.starting*p.concurrency(), 1)
	wait := p.meanRun * time.Duration(callers) / time.Duration(slots)
	if wait > spec.queueWait() && p.longestWaitLocked(now) >= standingQueue && !p.queue.policy.CatchingUp() {
		return overloaded(spec, "%d waiting calls need about %v, and the limit is %v", callers, wait.Round(time.Millisecond), spec.queueWait())
	}
	if !p.queue.policy.Admit(now, callers) {
		return tooManyCalls(spec)
	}
	return nil
}

// longestWaitLocked returns how long the oldest call of a client has waited behind other calls.
func (p *pool) longestWaitLocked(now time.Time) time.Duration {
	if p.queue.callers() == 0 {
		return 0
	}
	return p.waitedLocked(p.queue.head.since, now)
}

// waitedLocked returns how much of a wait was behind other calls.
// Waiting for the first instance does not count, because a start has its own limit.
func (p *pool) waitedLocked(from, until time.Time) time.Duration {
	if p.instances.ready == 0 {
		return 0
	}
	return min(until.Sub(from), until.Sub(p.queue.firstReady))
}

// callerLeft tells the policy of a call that had waited so long, and lost its caller after it began.
func (p *pool) callerLeft(began time.Time, waited time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queue.policy.Left(p.waitedLocked(began.Add(-waited), began))
}

// shedLocked refuses the oldest calls under overload, and those that have waited too long.
func (p *pool) shedLocked(now time.Time) {
	spec := p.spec.Load()
	q := &p.queue
	s := p.sampleLocked(now)
	s.Running -= p.backlog.running
	s.Queued = q.callers()
	if s.Queued == 0 {
		s.Oldest = 0
	}
	q.policy.Observe(now, s)
	q.passOver(now)
	for w := q.firstBacklog; w != nil && p.waitedLocked(w.since, now) > spec.queueWait(); {
		next := w.next
		if w.event { // a nested call waits within its deadline
			q.refuse(w, ErrBacklogged)
		}
		w = next
	}
	for q.callers() > q.policy.Limit() {
		p.m.drops.Inc()
		q.refuse(q.head, tooManyCalls(spec))
	}
	for !q.policy.CatchingUp() && p.longestWaitLocked(now) > spec.queueWait() {
		p.m.drops.Inc()
		q.refuse(q.head, overloaded(spec, "no instance became free within %v", spec.queueWait()))
	}
}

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
	ch    chan grant
	since time.Time
	timer *time.Timer // for the call's deadline
	demand
	prev, next *waiter
	queued     bool
	// waitForMemory keeps the call queued when there is no memory for an instance.
	// Otherwise it fails fast so that it can try another node.
	waitForMemory bool
}

// waitQueue holds clients' calls and then those of backlogs, each in the order of their arrival. It is a linked
// list because any call can be cancelled.
// It is guarded by pool.mu.
type waitQueue struct {
	head, tail    *waiter
	fresh         *waiter // the first of a client that has not been passed over, or nil
	firstBacklog  *waiter
	n, backlog    int   // all calls, and those of backlogs
	events        int   // those of backlogs that are not nested calls
	bytes         int64 // sum of the payloads
	memoryWaiters int   // number with waitForMemory set

	policy scale.Queue
	// firstReady is when the pool last went from no ready instance to one. If that was ready
	// ahead of its first call, as after a deploy, it is the time of the call.
	firstReady time.Time
}

// callers returns the number of clients' calls.
func (q *waitQueue) callers() int { return q.n - q.backlog }

// ahead returns how many calls come before a further one.
func (q *waitQueue) ahead(d demand) int {
	if d.backlog {
		return q.n
	}
	return q.callers()
}

// nextCaller returns the client's call that follows w, or nil.
func (w *waiter) nextCaller() *waiter {
	if w.next == nil || w.next.backlog {
		return nil
	}
	return w.next
}

// next returns the call to serve next. The queue must not be empty.
func (q *waitQueue) next() *waiter {
	return cmp.Or(q.fresh, q.head)
}

// passOver finds the first call that the policy does not pass over.
func (q *waitQueue) passOver(now time.Time) {
	if q.callers() == 0 {
		return
	}
	oldest := now.Sub(q.head.since)
	if !q.policy.PassOver(oldest, oldest) {
		q.fresh = q.head
	}
	for q.fresh != nil && q.policy.PassOver(now.Sub(q.fresh.since), oldest) {
		q.fresh = q.fresh.nextCaller()
	}
}

// push adds w behind the calls of its kind.
func (q *waitQueue) push(w *waiter) {
	w.queued = true
	w.prev = q.tail
	w.next = nil
	if w.backlog {
		q.firstBacklog = cmp.Or(q.firstBacklog, w)
		q.backlog++
	} else {
		q.fresh = cmp.Or(q.fresh, w)
		w.next = q.firstBacklog
	}
	if w.next == nil {
		q.tail = w
	} else {
		w.prev = w.next.prev
		w.next.prev = w
	}
	if w.prev == nil {
		q.head = w
	} else {
		w.prev.next = w
	}
	q.n++
	if w.event {
		q.events++
	}
	q.bytes += w.payload
	if w.waitForMemory {
		q.memoryWaiters++
	}
}

// refuse removes a queued call, which gets err.
func (q *waitQueue) refuse(w *waiter, err error) {
	q.remove(w)
	w.ch <- grant{err: err}
}

// trim refuses the newest calls until at most keep remain.
func (q *waitQueue) trim(keep int, err error) (refused int) {
	for ; q.n > keep; refused++ {
		q.refuse(q.tail, err)
	}
	return refused
}

// refuseFailFast refuses the calls that will not wait for memory.
func (q *waitQueue) refuseFailFast(err error) (refused int) {
	for w := q.head; w != nil; {
		next := w.next
		if !w.waitForMemory {
			q.refuse(w, err)
			refused++
		}
		w = next
	}
	return refused
}

// remove unlinks w. It returns false if w was already dequeued, in which case its
// channel holds a grant.
func (q *waitQueue) remove(w *waiter) bool {
	if !w.queued {
		return false
	}
	if q.fresh == w {
		q.fresh = w.nextCaller()
	}
	if q.firstBacklog == w {
		q.firstBacklog = w.next
	}
	if w.backlog {
		q.backlog--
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
	w.prev = nil
	w.next = nil
	w.queued = false
	q.n--
	if w.event {
		q.events--
	}
	q.bytes -= w.payload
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
		w = &waiter{ch: make(chan grant, 1), timer: time.NewTimer(time.Hour)}
	}
	w.since = now
	return w
}

// put returns w to the pool.
func (ws *waiters) put(w *waiter) {
	w.timer.Stop()
	ws.pool.Put(w)
}
