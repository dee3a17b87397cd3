package broker

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// grantBytes limits the message bytes in one response.
const grantBytes = 1 << 20

// leaseRequest is a pending request for messages.
type leaseRequest struct {
	id    uint64
	node  string
	queue string // empty means any served queue
	// remaining and batches are how many more messages and batches the request accepts.
	remaining, batches int
	lease, wait        time.Duration
	hold               map[string]int32 // see eventspb.LeaseRequest
	defaultHold        int32
	fenced             time.Time // when it was granted exclusive leases, or zero
	got                []*eventspb.Batch
	bytes              int
	reply              chan []*eventspb.Batch // capacity 1, so sending never blocks
}

func newLeaseRequest(node string, req *eventspb.LeaseRequest) *leaseRequest {
	a := &leaseRequest{
		id: req.GetId(), wait: min(time.Duration(req.GetWaitMs())*time.Millisecond, events.MaxWait),
		node: node, queue: req.GetQueue(), remaining: max(int(req.GetMax()), 1), batches: int(req.GetBatches()),
		hold: req.GetHold(), defaultHold: req.GetDefaultHold(),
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
	if err := l.do(ctx, func() { l.requests = append(l.requests, a) }); errors.Is(err, errLeadershipLost) {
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

// serve grants batches round-robin, which spreads even a few messages across all
// waiting nodes. It reports whether a scan used up its budget, so that serve must run again.
func (l *leaseManager) serve(now time.Time) (early bool) {
	l.refusedNode = false
	for given := true; given; {
		given = false
		for _, a := range l.requests {
			if a.remaining <= 0 || a.batches <= 0 || a.bytes >= grantBytes {
				continue
			}
			b, more := l.nextBatch(a, now)
			early = early || more
			if b != nil {
				a.got = append(a.got, b)
				a.batches--
				given = true
			}
		}
	}
	l.report(l.journal.write(l.inFlight)) // before a delivery can crash this process
	l.requests = slices.DeleteFunc(l.requests, func(a *leaseRequest) bool {
		if len(a.got) == 0 {
			return false
		}
		a.reply <- a.got
		return true
	})
	return early && len(l.requests) > 0
}

// nextBatch returns a request's next batch, from the queue that it names or else from
// the queue that has used the least processing time.
func (l *leaseManager) nextBatch(a *leaseRequest, now time.Time) (b *eventspb.Batch, early bool) {
	if a.queue != "" {
		return l.batch(l.queue(a.queue), a, now)
	}
	for {
		name, ok := l.shares.Least(maps.Keys(l.active), now)
		if !ok {
			return nil, early
		}
		q := l.active[name]
		if noSlot := !q.hasSlot(a.node); noSlot || !a.wants(q) { // the queue stays active for other nodes
			mayHaveMessages := q.more || len(q.ready)+len(q.revisit) > 0
			l.refusedNode = l.refusedNode || noSlot && mayHaveMessages
			delete(l.active, name)
			defer l.activate(q)
			continue
		}
		b, more := l.batch(q, a, now)
		if b != nil {
			return b, early
		}
		// Any change that makes the queue deliverable reactivates it.
		delete(l.active, name)
		if more {
			early = true
			defer l.activate(q)
		}
	}
}

// wants reports whether the request's node could soon start another batch of q.
func (a *leaseRequest) wants(q *queueState) bool {
	hold := int(cmp.Or(a.hold[q.name], a.defaultHold))
	return hold == 0 || q.held[a.node] < hold*max(q.policy.Batch, 1)
}

// batch leases a batch from q, if it has deliverable messages.
func (l *leaseManager) batch(q *queueState, a *leaseRequest, now time.Time) (b *eventspb.Batch, early bool) {
	n := a.remaining
	if a.queue == "" {
		n = min(n, max(q.policy.Batch, 1))
	}
	if q.policy.MaxInFlight > 0 {
		n = min(n, q.policy.MaxInFlight-len(q.leases))
	}
	unserved := a.queue == "" && !q.policy.Serve
	if n <= 0 || q.paused > 0 || unserved {
		return nil, false
	}
	early = l.fill(q, n, now)
	var followers []follower
	if a.queue == "" {
		followers = l.followers(q, n-len(q.ready))
		if l.shouldWait(q, n-len(followers), now) {
			return nil, early
		}
	}
	if len(q.ready) == 0 {
		return nil, early
	}
	b = &eventspb.Batch{Queue: q.name}
	open := map[string]bool{} // keys whose next message may join the batch
	for len(q.ready) > 0 && len(b.GetDeliveries()) < n {
		if a.bytes >= grantBytes && len(b.GetDeliveries()) > 0 {
			break // the response is full
		}
		s := q.ready[0]
		// Retries are delivered alone. Otherwise a poison message would keep failing
		// its whole batch until all of it was dead-lettered.
		alone := a.queue == "" && s.GetAttempt() > 1
		if alone && len(b.GetDeliveries()) > 0 {
			break
		}
		q.ready = q.ready[1:]
		q.bytes -= proto.Size(s.GetMessage())
		b.Deliveries = append(b.Deliveries, l.grant(q, s, a, now))
		if alone {
			break
		}
		open[s.GetMessage().GetKey()] = true
	}
	for _, f := range followers {
		if !open[f.key] || a.bytes >= grantBytes {
			continue
		}
		s, err := l.store.Message(q.name, f.seq)
		l.report(err)
		open[f.key] = s.GetAttempt() == 1 && s.GetDueMs() <= now.UnixMilli() && q.leases[f.seq] == nil
		if open[f.key] {
			b.Deliveries = append(b.Deliveries, l.grant(q, s, a, now))
		}
	}
	slices.SortFunc(b.GetDeliveries(), func(x, y *eventspb.Delivery) int {
		return cmp.Compare(x.GetLease().GetSeq(), y.GetLease().GetSeq())
	})
	l.counters.delivered(q.name, len(b.GetDeliveries()))
	return b, early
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
func (l *leaseManager) grant(q *queueState, s *eventspb.Stored, a *leaseRequest, now time.Time) *eventspb.Delivery {
	c := &messageLease{
		queue: q, seq: s.GetSeq(), attempt: s.GetAttempt(), lost: s.GetLost(), key: s.GetMessage().GetKey(), node: a.node, request: a.id,
	}
	length := l.duration(q.policy, a.lease, a.queue == "")
	if a.queue == "" && (q.policy.Exclusive || q.ordered(c.key)) {
		l.fence++
		c.exclusive = true
		c.job = q.policy.Exclusive
		c.fence = l.fence
		a.fenced = now
		_, length = exclusiveTimes(c.job)
	}
	c.until = now.Add(length)
	l.add(c)
	lease := c.pb()
	l.journal.granted(lease)
	a.remaining--
	a.bytes += proto.Size(s.GetMessage())
	return &eventspb.Delivery{
		Lease: lease, Message: s.GetMessage(), LastReason: s.GetReason(), FailedOn: s.GetFailedOn(), Position: s.GetPosition(),
		LeaseMs: length.Milliseconds(), AgeMs: max(now.UnixMilli()-s.GetAcceptedMs(), 0),
	}
}

// shouldWait reports whether a partial batch should wait for more messages.
func (l *leaseManager) shouldWait(q *queueState, n int, now time.Time) bool {
	if len(q.ready) == 0 || q.full(n) {
		q.since = time.Time{}
		return false
	}
	if q.ready[0].GetAttempt() > 1 {
		return false // retries are delivered alone; see batch
	}
	if q.since.IsZero() {
		q.since = now
	}
	if now.Before(q.since.Add(q.policy.Window)) {
		l.batching[q.name] = q
		return true
	}
	q.since = time.Time{}
	return false
}

// closeWindows activates the queues whose batch window has elapsed.
func (l *leaseManager) closeWindows(now time.Time) {
	for name, q := range l.batching {
		if !now.Before(q.since.Add(q.policy.Window)) {
			delete(l.batching, name)
			l.activate(q)
		}
	}
}
