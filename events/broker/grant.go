package broker

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
)

// grantBytes limits the message bytes in one response.
const grantBytes = 1 << 20

// searchEvery is how often the leader reads up to scanBudget messages to find one of a version for which a node has room.
const searchEvery = 250 * time.Millisecond

// maxOffers is how many offers of a request count, because each pass looks at all of them. A node offers one lease of a queue.
const maxOffers = 256

// leaseRequest is a pending request for messages.
type leaseRequest struct {
	id    uint64
	node  string
	queue string // empty means any served queue
	// remaining and batches are how many more messages and batches the request accepts.
	remaining, batches int
	lease, wait        time.Duration
	hold, ahead        map[string]int32 // see eventspb.LeaseRequest
	defaultHold        int32
	byVersion          bool
	offers             []*eventspb.Lease
	stalls             map[string]*eventspb.Stall
	granted            time.Time // when it was granted leases that its node renews, or zero
	got                []*eventspb.Batch
	bytes              int
	reply              chan []*eventspb.Batch // capacity 1, so sending never blocks
}

func newLeaseRequest(node string, req *eventspb.LeaseRequest) *leaseRequest {
	offers := slices.Clone(req.GetOffers()[:min(len(req.GetOffers()), maxOffers)])
	a := &leaseRequest{
		id: req.GetId(), wait: min(time.Duration(req.GetWaitMs())*time.Millisecond, events.MaxWait),
		node: node, queue: req.GetQueue(), remaining: max(int(req.GetMax()), 1), batches: int(req.GetBatches()),
		hold: req.GetHold(), ahead: req.GetAhead(), offers: offers, stalls: req.GetStalls(), defaultHold: req.GetDefaultHold(), byVersion: req.GetByVersion(),
		lease: time.Duration(req.GetLeaseMs()) * time.Millisecond, reply: make(chan []*eventspb.Batch, 1),
	}
	if a.batches <= 0 {
		a.batches = a.remaining
	}
	return a
}

// lease waits for messages and leases them to the request's node.
func (l *leaseManager) lease(ctx context.Context, a *leaseRequest) ([]*eventspb.Batch, error) {
	wait := time.NewTimer(a.wait)
	defer wait.Stop()
	// The request is added even if ctx is done first, so it must be removed below.
	if err := l.do(ctx, func() { l.addRequest(a) }); errors.Is(err, errLeadershipLost) {
		return nil, err
	}
	// Even with no wait time, the queues are checked once, because the removal is
	// posted after the request has been processed.
	select {
	case got := <-a.reply:
		return got, nil
	case <-wait.C:
	case <-l.done:
		return nil, errLeadershipLost
	case <-ctx.Done():
	}
	left := make(chan struct{})
	l.post(func() {
		l.requests = slices.DeleteFunc(l.requests, func(b *leaseRequest) bool { return a == b })
		if ctx.Err() != nil {
			l.takeBack(a)
		} else if a.queue == "" {
			l.seen[a.node] = l.now() // its next request is about to arrive
		}
		close(left)
	})
	select {
	case <-left:
	case <-l.done:
		return nil, errLeadershipLost
	}
	select {
	case got := <-a.reply:
		return got, nil
	default:
		return nil, ctx.Err()
	}
}

// addRequest activates the queues that a request may serve, but the earlier ones could not.
func (l *leaseManager) addRequest(a *leaseRequest) {
	l.requests = append(l.requests, a)
	if a.queue != "" {
		return
	}
	l.activateAll(l.agenda.forRequest)
	if len(a.stalls) > 0 {
		for _, p := range l.pools {
			l.activateAll(p.heldBack)
		}
	}
	if l.askers[a.node] == nil && l.now().Sub(l.seen[a.node]) > presentFor {
		l.activateAll(l.agenda.forNode)
	}
}

// takeBack releases the leases granted to a caller that left before receiving them.
func (l *leaseManager) takeBack(a *leaseRequest) {
	select {
	case got := <-a.reply:
		for _, b := range got {
			for _, d := range b.GetDeliveries() {
				q := l.queue(b.GetQueue())
				if c := q.leases[d.GetLease().GetSeq()]; c != nil && c.attempt == d.GetLease().GetAttempt() {
					l.release(c)
				}
			}
		}
	default:
	}
}

// release makes a message deliverable again without counting an attempt.
func (l *leaseManager) release(c *messageLease) {
	l.journal.released(c.pb())
	l.recheck(c)
}

// serve grants what the waiting requests can take. It reports whether it must run again at once.
func (l *leaseManager) serve(now time.Time) (early bool) {
	clear(l.askers)
	shadowed := false
	for _, a := range l.requests {
		if a.queue == "" {
			shadowed = shadowed || l.askers[a.node] != nil
			l.askers[a.node] = a // the node has probably given up on an earlier one
			l.seen[a.node] = now
		}
	}
	early = l.serveNamed(now)
	early = l.serveAny(now) || early
	for _, a := range l.askers {
		l.answerOffers(a, now)
	}
	l.report(l.journal.write(l.inFlight)) // before a delivery can crash this process
	l.requests = slices.DeleteFunc(l.requests, func(a *leaseRequest) bool {
		if len(a.got) == 0 {
			return false
		}
		a.reply <- a.got
		if shadowed {
			l.activateAll(l.agenda.forRequest)
			early = true
		}
		return true
	})
	return early && len(l.requests) > 0
}

// serveNamed grants batches to the requests that name their queue, round-robin.
func (l *leaseManager) serveNamed(now time.Time) (early bool) {
	for given := true; given; {
		given = false
		for _, a := range l.requests {
			if a.queue == "" || !a.open() {
				continue
			}
			q := l.queue(a.queue)
			n := min(a.remaining, q.room())
			if n <= 0 {
				continue
			}
			early = l.fill(q, n, now) || early
			if len(q.ready) > 0 {
				l.grantBatch(q, 0, a, n, now)
				given = true
			}
		}
	}
	return early
}

// serveAny grants batches of served queues, each from the queue that has used the least processing time.
func (l *leaseManager) serveAny(now time.Time) (early bool) {
	l.passes++
	var ranked rankHeap
	var unfinished []*queueState // their scans go on in the next pass
	for l.anyOpen() {
		for q := range l.agenda.active { // an offer may have activated further ones
			if !q.ranked {
				q.ranked = true
				heap.Push(&ranked, l.rank(q, now))
			}
		}
		clear(l.agenda.active)
		if len(ranked) == 0 {
			break
		}
		q := heap.Pop(&ranked).(rankedQueue).queueState
		q.ranked = false
		granted, more := l.offer(q, now)
		delete(l.agenda.active, q) // the offer has seen what its own scan has found
		switch {
		case granted:
			l.activate(q)
		case more:
			unfinished = append(unfinished, q)
		}
	}
	for _, r := range ranked {
		r.ranked = false
		l.activate(r.queueState)
	}
	for _, q := range unfinished {
		l.activate(q)
	}
	return len(unfinished) > 0
}

// offer grants one batch of a served queue, if a node suits one of its messages. Otherwise it puts the queue on the
// agenda, unless it is empty or full, or its scan has used up scanBudget.
func (l *leaseManager) offer(q *queueState, now time.Time) (granted, early bool) {
	if b := q.waitsFor; b != nil && b.line[0] != q && !q.policy.Mixed {
		return false, false // all its messages have that rate
	}
	l.agenda.remove(q)
	n := min(max(q.policy.Batch, 1), q.room())
	if n <= 0 || !q.policy.Serve || !q.mayHaveMessages() && q.barrier == 0 {
		l.leaveLine(q)
		return false, false
	}
	if !l.anyDemand(q, now) {
		q.awaitPlace()
		l.agenda.forRequest[q] = true
		l.leaveLine(q)
		return false, false
	}
	early = l.fill(q, n, now)
	i, a := l.match(q, now)
	if a == nil && len(q.ready) > 0 {
		var found bool
		if found, early = l.widen(q, now); found {
			i, a = l.match(q, now)
		}
	}
	if a == nil {
		if len(q.ready) == 0 {
			q.since = time.Time{}
		}
		q.awaitPlace()
		l.leaveLine(q)
		return false, early
	}
	if p := q.ready[i].Placement; !l.admits(q, p, l.candidates(q, p, now), a.lends(q, uint64(p.Version.Number)), now) {
		return false, false
	}
	return l.grantBatch(q, i, a, min(n, a.remaining), now), early
}

func (l *leaseManager) anyOpen() bool {
	for _, a := range l.askers {
		if a.open() {
			return true
		}
	}
	return false
}

// anyDemand reports whether it is worth looking at a queue's messages. A node that is full of one version asks
// for any other, and the queue may have one somewhere. So that it is not searched in every pass, that counts only every searchEvery.
func (l *leaseManager) anyDemand(q *queueState, now time.Time) bool {
	for _, a := range l.askers {
		if a.demand(q, q.lastVersion) != none {
			return true
		}
		for version, lane := range q.lanes {
			hasMessages := lane.ready > 0 || lane.parked.first() != nil || lane.retries.first() != nil
			if hasMessages && a.demand(q, uint64(version.Number)) != none {
				return true
			}
		}
	}
	if now.Sub(q.searchedAt) < searchEvery {
		l.agenda.wakeBy(q, q.searchedAt.Add(searchEvery))
		return false
	}
	q.searchedAt = now
	return true
}

// open reports whether the request accepts another batch.
func (a *leaseRequest) open() bool { return a.remaining > 0 && a.batches > 0 && a.bytes < grantBytes }

// demand returns whether the request's node wants another batch of q that calls a version. a may be nil.
func (a *leaseRequest) demand(q *queueState, version uint64) demand {
	if a == nil || !a.open() {
		return none
	}
	key, held := q.name, q.held[a.node]
	if a.byVersion {
		key = events.HoldKey(q.pool.name, version)
		held = q.pool.held[holder{a.node, version}]
	}
	hold := int(a.hold[key])
	room := hold - int(a.ahead[key])
	if hold == 0 {
		hold = int(a.defaultHold)
		room = 1
	}
	size := max(q.policy.Batch, 1)
	switch {
	case hold == 0, held < min(room, hold)*size, a.lends(q, version):
		return atOnce
	case q.policy.Task.SingleAttempt, q.pool.reserved:
	case held < hold*size:
		return ahead
	}
	return none
}

// grantBatch leases up to n messages to a request, beginning with the ready one at index first. It
// returns false if the batch should wait for more messages.
func (l *leaseManager) grantBatch(q *queueState, first int, a *leaseRequest, n int, now time.Time) bool {
	served := a.queue == ""
	head := q.ready[first]
	// Retries are delivered alone. Otherwise a poison message would keep failing
	// its whole batch until all of it was dead-lettered.
	alone := func(r *readyMessage) bool { return served && r.GetAttempt() > 1 }
	var followers []follower
	if alone(head) {
		n = 1
	} else if served {
		followers = l.followers(q, n-len(q.ready))
		if l.shouldWait(q, n-len(followers), now) {
			return false
		}
	}
	b := &eventspb.Batch{Queue: q.name, Version: uint64(head.Version.Number), Pool: q.policy.Task.Pool}
	q.pool.turns++
	q.lastTurn = q.pool.turns
	q.lastVersion = b.GetVersion()
	open := map[string]bool{} // keys whose next message may join the batch
	for i := first; i < len(q.ready) && len(b.GetDeliveries()) < n && a.bytes < grantBytes; {
		r := q.ready[i]
		if r != head && (alone(r) || served && r.Version != head.Version) {
			i++
			continue
		}
		q.removeReady(i)
		b.Deliveries = append(b.Deliveries, l.grant(q, r.Stored, b.GetVersion(), a, now))
		open[r.GetMessage().GetKey()] = true
	}
	for _, f := range followers {
		if !open[f.key] || a.bytes >= grantBytes {
			continue
		}
		s, err := l.store.Message(q.name, f.seq)
		l.report(err)
		open[f.key] = s.GetAttempt() == 1 && !l.atLimit(q, s.GetGroupId(), now) && l.mayLease(q, s, now)
		if open[f.key] {
			b.Deliveries = append(b.Deliveries, l.grant(q, s, b.GetVersion(), a, now))
		}
	}
	if served {
		l.placed(q.leases[head.GetSeq()], head, now)
	}
	l.chargeGroups(q, b)
	slices.SortFunc(b.GetDeliveries(), func(x, y *eventspb.Delivery) int {
		return cmp.Compare(x.GetLease().GetSeq(), y.GetLease().GetSeq())
	})
	l.counters.delivered(q.name, len(b.GetDeliveries()))
	a.got = append(a.got, b)
	a.batches--
	return true
}

// follower is a message that waits behind a ready one with the same key. It can be
// delivered only in the same batch.
type follower struct {
	key string
	seq uint64
}

// followers returns the oldest followers of the ready messages, at most limit.
func (l *leaseManager) followers(q *queueState, limit int) (found []follower) {
	if limit <= 0 {
		return nil
	}
	for _, s := range q.ready {
		key := s.GetMessage().GetKey()
		if key == "" || s.GetAttempt() > 1 {
			continue
		}
		seqs, err := l.store.Following(q.name, key, s.GetSeq(), limit)
		l.report(err)
		for _, seq := range seqs {
			found = append(found, follower{key, seq})
		}
	}
	if len(found) > 0 { // the scan may not have reached the barrier yet
		barrier := l.firstBarrier(q.name)
		found = slices.DeleteFunc(found, func(f follower) bool { return barrier != 0 && f.seq >= barrier })
	}
	slices.SortFunc(found, func(a, b follower) int { return cmp.Compare(a.seq, b.seq) })
	return found[:min(len(found), limit)]
}

// grant leases one message to a request.
func (l *leaseManager) grant(q *queueState, s *eventspb.Stored, version uint64, a *leaseRequest, now time.Time) *eventspb.Delivery {
	c := newLease(q, s, a.node)
	c.version = version
	c.request = a.id
	if a.queue == "" {
		a.granted = now
	}
	q.served = store.LineOf(s)
	q.yielded = false
	length := l.duration(q.policy, a.lease, a.queue == "")
	if a.queue == "" && (q.policy.Exclusive || q.ordered(s)) {
		l.fence++
		c.exclusive = true
		c.job = q.policy.Exclusive
		c.fence = l.fence
		_, length = exclusiveTimes(c.job)
	}
	c.until = now.Add(length)
	l.add(c)
	lease := c.pb()
	l.journal.granted(lease)
	a.remaining--
	a.bytes += proto.Size(s.GetMessage())
	return &eventspb.Delivery{
		Lease: lease, Message: s.GetMessage(), LastReason: s.GetReason(), FailedOn: s.GetFailedOn(), Lost: s.GetLost(), Position: s.GetPosition(),
		Crashes: s.GetCrashes(), LeaseMs: length.Milliseconds(), AgeMs: max(now.UnixMilli()-s.GetAcceptedMs(), 0), WaitedMs: waitedMs(s, now),
		Postponements: s.GetPostponements(), After: s.GetAfter(), Unhurried: l.unhurried(q, now),
	}
}

// waitedMs implements Delivery.waited_ms. A message that came back without a delay has no record of
// when that was, so all of its age counts as waiting.
func waitedMs(s *eventspb.Stored, now time.Time) int64 {
	if s.GetDueMs() == 0 {
		return max(now.UnixMilli()-s.GetAcceptedMs(), 0)
	}
	return s.GetWaitedMs() + max(now.UnixMilli()-s.GetDueMs(), 0)
}

// shouldWait reports whether a partial batch should wait for more messages.
func (l *leaseManager) shouldWait(q *queueState, n int, now time.Time) bool {
	if q.full(n) {
		q.since = time.Time{}
		return false
	}
	if q.since.IsZero() {
		q.since = now
	}
	if now.Before(q.since.Add(q.policy.Window)) {
		l.agenda.wakeBy(q, q.since.Add(q.policy.Window))
		return true
	}
	q.since = time.Time{}
	return false
}
