package broker

import (
	"cmp"
	"container/heap"
	"slices"
	"time"
)

// The agenda says which served queues the leader looks at next. A queue whose messages cannot go now leaves the active
// ones, and costs nothing until what it waits for happens. Any change of the queue itself also activates it.
//
//	it waits for                         it is activated by
//	a batch to fill, a preferred node    its timer
//	its window to grow                   its timer, or the end of one of its pool's calls
//	its function's rate                  its timer if it is first in the bucket's line, or else the queue before it
//	a node to ask for more               the next request, or its timer
//	a node that may run it               a node that was absent, or its timer
type agenda struct {
	active map[*queueState]bool
	timers timerHeap
	// forRequest and forNode hold the queues that wait for any request, and for one of a new node.
	forRequest, forNode map[*queueState]bool
}

func newAgenda() agenda {
	return agenda{active: map[*queueState]bool{}, forRequest: map[*queueState]bool{}, forNode: map[*queueState]bool{}}
}

// activate marks a queue as possibly having deliverable messages.
func (l *leaseManager) activate(q *queueState) {
	if q.policy.Serve && l.queues[q.name] == q { // skip dropped queues
		l.agenda.active[q] = true
	}
}

// activateAll activates the queues of a set, and empties it.
func (l *leaseManager) activateAll(waiting map[*queueState]bool) {
	for q := range waiting {
		l.activate(q)
	}
	clear(waiting)
}

// remove forgets what a queue has been waiting for, except for its place in a bucket's line.
func (a *agenda) remove(q *queueState) {
	delete(a.active, q)
	delete(a.forRequest, q)
	delete(a.forNode, q)
	if !q.wakeAt.IsZero() {
		heap.Remove(&a.timers, q.timerIndex)
		q.wakeAt = time.Time{}
	}
}

// wakeBy makes sure that a queue is activated no later than at.
func (a *agenda) wakeBy(q *queueState, at time.Time) {
	switch {
	case q.wakeAt.IsZero():
		q.wakeAt = at
		heap.Push(&a.timers, q)
	case at.Before(q.wakeAt):
		q.wakeAt = at
		heap.Fix(&a.timers, q.timerIndex)
	}
}

// fireTimers activates the queues whose time has come.
func (l *leaseManager) fireTimers(now time.Time) {
	for timers := &l.agenda.timers; len(*timers) > 0 && !(*timers)[0].wakeAt.After(now); {
		q := heap.Pop(timers).(*queueState)
		q.wakeAt = time.Time{}
		l.activate(q)
	}
}

// joinLine lets a queue wait for a token of b, which the first in line gets after wait.
func (l *leaseManager) joinLine(q *queueState, b *tokenBucket, wait time.Duration, now time.Time) {
	if q.waitsFor != b {
		l.leaveLine(q)
		q.waitsFor = b
		b.line = append(b.line, q)
	}
	l.agenda.wakeBy(b.line[0], now.Add(wait))
}

// leaveLine takes a queue out of its bucket's line, if it is in one. The next queue then gets its turn.
func (l *leaseManager) leaveLine(q *queueState) {
	b := q.waitsFor
	if b == nil {
		return
	}
	q.waitsFor = nil
	if b.line[0] != q {
		b.line = slices.DeleteFunc(b.line, func(other *queueState) bool { return other == q })
		return
	}
	b.line = b.line[1:]
	if len(b.line) > 0 {
		l.activate(b.line[0])
	}
}

// timerHeap is a min-heap of queues by wakeAt.
type timerHeap []*queueState

// Len implements heap.Interface.
func (h timerHeap) Len() int { return len(h) }

// Less implements heap.Interface.
func (h timerHeap) Less(i, j int) bool { return h[i].wakeAt.Before(h[j].wakeAt) }

// Swap implements heap.Interface.
func (h timerHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].timerIndex, h[j].timerIndex = i, j
}

// Push implements heap.Interface.
func (h *timerHeap) Push(x any) {
	q := x.(*queueState)
	q.timerIndex = len(*h)
	*h = append(*h, q)
}

// Pop implements heap.Interface.
func (h *timerHeap) Pop() any {
	last := len(*h) - 1
	q := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return q
}

// rankedQueue is an active queue, with the processing time that its pool has used. The claim and the turn decide within a pool.
type rankedQueue struct {
	*queueState
	weight float64
	claim  claim
	turn   uint64
}

// rankHeap is a min-heap of queues.
type rankHeap []rankedQueue

// Len implements heap.Interface.
func (h rankHeap) Len() int { return len(h) }

// Less implements heap.Interface.
func (h rankHeap) Less(i, j int) bool {
	return cmp.Or(cmp.Compare(h[i].weight, h[j].weight), h[i].claim.compare(h[j].claim), cmp.Compare(h[i].turn, h[j].turn)) < 0
}

// Swap implements heap.Interface.
func (h rankHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }

// Push implements heap.Interface.
func (h *rankHeap) Push(x any) { *h = append(*h, x.(rankedQueue)) }

// Pop implements heap.Interface.
func (h *rankHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
