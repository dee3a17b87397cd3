package broker

import (
	"container/heap"
	"math/rand/v2"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/window"
)

const (
	// servedLease is the lease duration for served queues. Nodes renew four times per
	// period, and a dead node's messages are redelivered within ten seconds.
	servedLease = 8 * time.Second
	// namedLease is the lease duration for consumers that name a queue and do not
	// renew.
	namedLease = 30 * time.Second
	// lostAttempts is the default number of lost leases before a message is
	// dead-lettered.
	lostAttempts = 3
	// suspectDelay is the longest delay of a message that has lost three nodes. One that crashes its nodes would
	// otherwise return together with its healthy neighbors each time, and take them to the dead letters.
	suspectDelay = 10 * time.Second
)

// messageLease marks a message as undeliverable because it is leased or the leader is
// settling it.
type messageLease struct {
	queue   *queueState
	seq     uint64
	attempt uint32
	lost    uint32 // leases lost before this one
	key     string
	node    string
	// version is the number of the one that the message calls, or 0.
	version uint64
	// group and uncounted are as in eventspb.Stored. charged is set if the lease stands for a call of that group.
	group     uint64
	uncounted bool
	charged   *groupState
	// waits counts the requests with which its handler is waiting. See waiters.go.
	waits   int
	until   time.Time
	index   int    // the heap index, or -1
	request uint64 // the ID of the request that it was granted to, or 0
	// exclusive, job and fence are as in eventspb.Lease.
	exclusive, job bool
	fence          uint64
	// overtaken means that the holder of an earlier grant has settled the message. The lease
	// still blocks the key until its own holder has finished.
	overtaken bool
	// marked means that the message has an eventspb.Mark, and cancelled that the holder should stop processing.
	marked, cancelled bool
	// settling means that the leader has proposed a settlement, and unheld that no node had the message before that.
	settling, unheld bool
	// stretched means that it has been extended for a slow link since its last renewal.
	stretched bool
	// pool is the one that its queue had then.
	pool *pool
	// vacated means that the call has ended, and that the holder is storing its outcome.
	vacated bool
	// placement and runner are set for the first lease of a batch that this leader has placed. telling means that
	// its failure counts against its node, and probe that the node was ejected.
	placement      events.Placement
	runner         *laneNode
	telling, probe bool
	// retry means that such a lease is for a message that has failed before.
	retry bool
	// counted means that the queue's window waits for the end of its call.
	counted bool
	ticket  window.QueueTicket
}

// newLease returns a lease that has neither been added nor been given an expiry.
func newLease(q *queueState, s *eventspb.Stored, node string) *messageLease {
	c := &messageLease{
		queue: q, pool: q.pool, seq: s.GetSeq(), attempt: s.GetAttempt(), lost: s.GetLost(), key: s.GetMessage().GetKey(), node: node,
		group: s.GetGroupId(), uncounted: s.GetUncounted(),
	}
	c.noteMark(s)
	return c
}

func (c *messageLease) pb() *eventspb.Lease {
	return &eventspb.Lease{Queue: c.queue.name, Seq: c.seq, Attempt: c.attempt, Exclusive: c.exclusive, Job: c.job, Fence: c.fence}
}

// leaseHeap is a min-heap ordered by expiry.
type leaseHeap []*messageLease

var _ heap.Interface = (*leaseHeap)(nil)

// Len implements heap.Interface.
func (h leaseHeap) Len() int { return len(h) }

// Less implements heap.Interface.
func (h leaseHeap) Less(i, j int) bool { return h[i].until.Before(h[j].until) }

// Swap implements heap.Interface.
func (h leaseHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

// Push implements heap.Interface.
func (h *leaseHeap) Push(x any) {
	c := x.(*messageLease)
	c.index = len(*h)
	*h = append(*h, c)
}

// Pop implements heap.Interface.
func (h *leaseHeap) Pop() any {
	old := *h
	c := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	c.index = -1
	return c
}

// add records a lease.
func (l *leaseManager) add(c *messageLease) {
	c.queue.leases[c.seq] = c
	c.countHeld(1)
	delete(c.queue.released, c.seq)
	if c.key != "" {
		c.queue.busyKeys[c.key]++
	}
	heap.Push(&l.expiries, c)
	l.shares.Hold(c.pool.name, 1, l.now())
}

// drop removes a lease and unblocks the messages that were waiting on it.
func (l *leaseManager) drop(c *messageLease) {
	if c.queue.leases[c.seq] != c {
		return
	}
	if c.waits > 0 {
		c.waits = 1
		l.countWait(c, -1)
	}
	delete(c.queue.leases, c.seq)
	l.wakeWaiters(c.group)
	l.endCall(c, nil)
	c.endGroupCall(nil)
	if !c.vacated {
		c.countHeld(-1)
	}
	if c.runner != nil {
		c.runner.leases--
		c.queue.countBatch(c, -1)
	}
	if c.index >= 0 {
		heap.Remove(&l.expiries, c.index)
	}
	l.shares.Hold(c.pool.name, -1, l.now())
	l.unblock(c.queue, c.key)
	l.activate(c.queue)
	l.activateAll(c.pool.heldBack)
}

// duration returns the length of a new or renewed lease.
func (l *leaseManager) duration(policy events.Policy, asked time.Duration, served bool) time.Duration {
	switch {
	case asked > 0:
		return asked
	case policy.Lease > 0:
		return policy.Lease
	case served:
		return servedLease
	default:
		return namedLease
	}
}

// renew extends leases. An unknown lease must come from a previous leader, and is
// adopted unless the message has been leased again.
func (l *leaseManager) renew(node string, req *eventspb.RenewRequest) *eventspb.RenewResponse {
	l.abandon(req.GetAbandoned())
	l.vacate(node, req.GetVacated())
	l.renewArriving(node, req.GetArriving())
	res := &eventspb.RenewResponse{}
	for _, pb := range req.GetLeases() {
		c := l.find(pb)
		if c == nil {
			c = l.adopt(node, &eventspb.Held{Lease: pb})
		}
		if c == nil || !sameGrant(c.pb(), pb) || c.settling {
			res.Lost = append(res.Lost, pb)
			continue
		}
		if c.cancelled {
			res.Cancelled = append(res.Cancelled, pb)
		}
		c.until = l.now().Add(l.duration(c.queue.policy, time.Duration(req.GetLeaseMs())*time.Millisecond, c.queue.policy.Serve))
		if c.exclusive {
			_, length := exclusiveTimes(c.job)
			c.moveTo(node) // a lease from the journal has no node yet
			c.until = l.now().Add(length)
		}
		c.stretched = false
		heap.Fix(&l.expiries, c.index)
	}
	return res
}

func (c *messageLease) moveTo(node string) {
	if !c.vacated {
		c.countHeld(-1)
		defer c.countHeld(1)
	}
	c.node = node
}

// renewArriving extends the leases that are on their way to a node.
func (l *leaseManager) renewArriving(node string, request uint64) {
	if request == 0 {
		return
	}
	until := l.now().Add(servedLease)
	for _, c := range l.expiries {
		granted := c.request == request && c.node == node
		if granted && !c.settling && c.until.Before(until) {
			c.until = until
		}
	}
	heap.Init(&l.expiries)
}

// adopt takes over a previous leader's lease. It returns nil if the lease is no longer
// valid.
func (l *leaseManager) adopt(node string, held *eventspb.Held) *messageLease {
	pb := held.GetLease()
	if q := l.queues[pb.GetQueue()]; q != nil && (q.leases[pb.GetSeq()] != nil || q.released[pb.GetSeq()]) {
		return nil
	}
	s, err := l.store.Message(pb.GetQueue(), pb.GetSeq())
	gone := s == nil || s.GetState() == eventspb.State_STATE_DEAD
	if err != nil || gone || s.GetAttempt() != pb.GetAttempt() {
		l.report(err)
		return nil
	}
	q := l.queue(pb.GetQueue())
	q.forget(pb.GetSeq())
	placement := q.placement(s)
	c := newLease(q, s, node)
	c.version = uint64(placement.Version.Number)
	c.until = l.now().Add(l.duration(q.policy, 0, q.policy.Serve))
	c.exclusive = pb.GetExclusive()
	c.job = pb.GetJob()
	c.fence = pb.GetFence()
	if c.exclusive {
		_, length := exclusiveTimes(c.job)
		c.until = l.now().Add(length)
	}
	if ms := held.GetRemainingMs(); ms != 0 {
		c.until = l.now().Add(time.Duration(ms) * time.Millisecond)
	}
	l.add(c)
	l.beginGroupCall(c)                               // each lease counts, because its batch is unknown
	if q.policy.Batch <= 1 && placement.Timeout > 0 { // of larger batches, the calls are unknown
		c.countCall()
	}
	return c
}

// expire handles the leases that were not renewed in time.
func (l *leaseManager) expire(now time.Time) {
	var over []*messageLease
	for len(l.expiries) > 0 && !l.expiries[0].until.After(now) {
		c := heap.Pop(&l.expiries).(*messageLease)
		if l.stretch(c, now) {
			continue
		}
		if !c.settling {
			over = append(over, c)
		} else {
			// The settlement's result never arrived, so check the store.
			l.recheck(c)
		}
	}
	for _, c := range over {
		l.settleLost(c)
	}
}

// stretch gives the renewal of an expired lease more time if its node's link is slow, and reports whether it has.
func (l *leaseManager) stretch(c *messageLease, now time.Time) bool {
	renewed := c.queue.policy.Serve && !c.settling
	if !renewed || c.stretched || l.slack == nil {
		return false
	}
	c.stretched = true
	c.until = now.Add(l.slack(c.node))
	heap.Push(&l.expiries, c)
	return true
}

// settleLost retries a message whose lease was lost, or dead-letters it after too many
// losses.
func (l *leaseManager) settleLost(c *messageLease) {
	s := &eventspb.Settle{Lease: c.pb(), Verdict: eventspb.Verdict_VERDICT_RETRY, Lost: true, Reason: "its node was lost"}
	if c.node != "" {
		s.Reason = "its lease on node " + c.node + " expired"
	}
	attempts := c.queue.policy.Attempts
	if attempts <= 0 {
		attempts = lostAttempts
	}
	switch {
	case c.cancelled:
		s.Verdict = eventspb.Verdict_VERDICT_DONE
		s.Ending = eventspb.Ending_ENDING_CANCELLED
	case int(c.lost)+1 >= attempts:
		s.Verdict = eventspb.Verdict_VERDICT_DEAD
	case c.lost >= 2 && c.queue.policy.Serve:
		s.DelayMs = rand.Int64N(suspectDelay.Milliseconds())
	}
	l.finish(c, s)
}

// finish settles a message on the leader's behalf. The lease remains until onApplied
// sees the result, or until recheck runs after settleTimeout.
func (l *leaseManager) finish(c *messageLease, s *eventspb.Settle) {
	c.settling = true
	c.until = l.now().Add(settleTimeout)
	if c.index >= 0 {
		heap.Fix(&l.expiries, c.index)
	} else {
		heap.Push(&l.expiries, c)
	}
	l.commit(&eventspb.Txn{Settles: []*eventspb.Settle{s}})
}

// settleTimeout is how long the leader waits for its own settlement before checking the
// store.
const settleTimeout = 2 * time.Second

// recheck drops a lease whose settlement was not observed, and rescans the message in
// case it still exists.
func (l *leaseManager) recheck(c *messageLease) {
	l.drop(c)
	l.rescan(c.queue, c.seq)
	if c.marked {
		l.marked(c.queue, c.seq)
	}
}
