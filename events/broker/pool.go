package broker

import (
	"cmp"
	"slices"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/window"
)

// The queues of a function's tasks share a pool. Any other queue has one to itself. See events/DESIGN.md.

// pool holds the window, and counts the leases against the places that the nodes ask for.
type pool struct {
	name string
	// held counts the leases that are not vacated.
	held map[holder]int
	// window limits calls, which counts the leased batches whose calls have not ended.
	window window.Queue
	calls  int
	// heldBack has the queues that wait for the end of one of its calls.
	heldBack map[*queueState]bool
	// turns counts its leased batches.
	turns uint64

	// The rest holds for the pass of serveAny with this number. Its queues rank alike in a pass, so that only their claims decide between them.
	pass   uint64
	weight float64
	// reserved means that a queue waits which cannot be leased ahead. Then no other is, or the next free place would never reach it.
	reserved bool
}

// poolOf returns the pool that a queue's policy gives it.
func (l *leaseManager) poolOf(q *queueState) *pool {
	name := cmp.Or(q.policy.Task.Pool, q.name)
	if l.pools[name] == nil {
		l.pools[name] = &pool{name: name, held: map[holder]int{}, heldBack: map[*queueState]bool{}}
	}
	return l.pools[name]
}

// forgetPools drops those that no queue has.
func (l *leaseManager) forgetPools() {
	clear(l.pools)
	for _, q := range l.queues {
		l.pools[q.pool.name] = q.pool
	}
}

// rank returns a queue with what decides its turn in this pass.
func (l *leaseManager) rank(q *queueState, now time.Time) rankedQueue {
	p := q.pool
	if q.policy.Task.Pool == "" {
		return rankedQueue{queueState: q, weight: l.shares.Weight(p.name, now)}
	}
	if p.pass != l.passes {
		p.pass = l.passes
		p.weight = l.shares.Weight(p.name, now)
		p.reserved = false
	}
	return rankedQueue{q, p.weight, claim{rank(q.nextPriority()), q.unvacated}, q.lastTurn}
}

// awaitPlace lets a task's queue, of which no node takes a message now, compete for the next place that its pool frees.
func (q *queueState) awaitPlace() {
	if q.policy.Task.Pool != "" && q.mayHaveMessages() {
		q.pool.heldBack[q] = true
		q.pool.reserved = q.pool.reserved || q.policy.Task.SingleAttempt
	}
}

// nextPriority returns the highest priority among the messages that the queue may deliver next.
func (q *queueState) nextPriority() eventspb.Priority {
	var found []eventspb.Priority
	if len(q.ready) > 0 {
		found = append(found, q.ready[0].GetPriority())
	}
	add := func(r *rotation) {
		if ln := r.first(); ln != nil {
			found = append(found, ln.id.Priority)
		}
	}
	add(&q.intake)
	for _, lane := range q.lanes {
		add(&lane.parked)
		add(&lane.retries)
	}
	if len(found) == 0 {
		return q.policy.Task.Priority
	}
	return cmp.Or(slices.MinFunc(found, func(a, b eventspb.Priority) int { return cmp.Compare(rank(a), rank(b)) }), q.policy.Task.Priority)
}

// lends reports whether the request's node takes one of a queue's messages beyond its places and the window. See eventspb.Stall.
func (a *leaseRequest) lends(q *queueState, version uint64) bool {
	if len(a.stalls) == 0 {
		return false
	}
	stall := a.stalls[events.HoldKey(q.pool.name, version)]
	unused := stall != nil && q.pool.held[holder{a.node, version}] <= int(stall.GetLeases())
	return unused && !slices.Contains(stall.GetTasks(), q.policy.Task.Name)
}

// windowGroup describes one of a queue's groups to its window. In a shared window, each task is a group of its own.
func (q *queueState) windowGroup(id uint64) window.Group {
	return window.Group{ID: id ^ q.salt, Running: q.runningIn(id)}
}
