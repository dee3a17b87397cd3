package broker

import (
	"container/heap"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

const (
	// servedLease is how long a claim of a served queue lasts: its node renews it four
	// times in that time. A dead node's work is elsewhere within ten seconds.
	servedLease = 8 * time.Second
	// namedLease is for those who ask for a queue by name and do not renew.
	namedLease = 30 * time.Second
	// lostAttempts is how often a message may take its node along.
	lostAttempts = 3
	// expiredReason is why a message died whose time was over.
	expiredReason = "expired"
)

// messageLease is one message that is out of reach: handed out, or about to be ended.
type messageLease struct {
	line    *queueState
	seq     uint64
	attempt uint32
	lost    uint32 // nodes that the message took along before
	key     string
	node    string
	until   time.Time
	place   int // in the heap, -1 if it is in none
	// cancelled says that somebody wants the work to stop.
	cancelled bool
	// ending says that the end of the claim is on its way to the log.
	ending bool
}

func (c *messageLease) pb() *eventspb.Lease {
	return &eventspb.Lease{Queue: c.line.name, Seq: c.seq, Attempt: c.attempt}
}

// claimHeap has the claim that ends first at its top.
type claimHeap []*messageLease

var _ heap.Interface = (*claimHeap)(nil)

// Len implements heap.Interface.
func (h claimHeap) Len() int { return len(h) }

// Less implements heap.Interface.
func (h claimHeap) Less(i, j int) bool { return h[i].until.Before(h[j].until) }

// Swap implements heap.Interface.
func (h claimHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].place, h[j].place = i, j
}

// Push implements heap.Interface.
func (h *claimHeap) Push(x any) {
	c := x.(*messageLease)
	c.place = len(*h)
	*h = append(*h, c)
}

// Pop implements heap.Interface.
func (h *claimHeap) Pop() any {
	old := *h
	c := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	c.place = -1
	return c
}

// hold notes that a message is out of reach.
func (l *leases) hold(c *messageLease) {
	c.line.claims[c.seq] = c
	heap.Push(&l.ending, c)
	l.shares.Hold(c.line.name, 1, l.now())
}

// drop forgets a claim. What its message or its key held back may come next.
func (l *leases) drop(c *messageLease) {
	if c.line.claims[c.seq] != c {
		return
	}
	delete(c.line.claims, c.seq)
	if c.place >= 0 {
		heap.Remove(&l.ending, c.place)
	}
	l.shares.Hold(c.line.name, -1, l.now())
	l.unblock(c.line, c.key)
	l.activate(c.line)
}

// lasting returns how long a claim lasts from now on.
func (l *leases) lasting(policy events.Policy, asked time.Duration, served bool) time.Duration {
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

// renew prolongs claims. One that this leader does not know was handed out by the one
// before; it is adopted if nobody else has the message.
func (l *leases) renew(node string, req *eventspb.RenewRequest) *eventspb.RenewResponse {
	res := &eventspb.RenewResponse{}
	for _, pb := range req.GetLeases() {
		c := l.line(pb.GetQueue()).claims[pb.GetSeq()]
		if c == nil {
			c = l.adopt(node, &eventspb.Held{Lease: pb})
		}
		if c == nil || c.attempt != pb.GetAttempt() || c.ending {
			res.Lost = append(res.Lost, pb)
			continue
		}
		if c.cancelled {
			res.Cancelled = append(res.Cancelled, pb)
		}
		c.until = l.now().Add(l.lasting(c.line.policy, time.Duration(req.GetLeaseMs())*time.Millisecond, c.line.policy.Serve))
		heap.Fix(&l.ending, c.place)
	}
	return res
}

// adopt takes over a claim of an earlier leadership, or returns nil if it is void.
func (l *leases) adopt(node string, held *eventspb.Held) *messageLease {
	pb := held.GetLease()
	q := l.line(pb.GetQueue())
	if q.claims[pb.GetSeq()] != nil {
		return nil
	}
	s, err := l.machine.Message(pb.GetQueue(), pb.GetSeq())
	if err != nil || s == nil || s.GetState() == eventspb.State_STATE_DEAD || s.GetAttempt() != pb.GetAttempt() {
		l.report(err)
		return nil
	}
	q.forget(pb.GetSeq())
	c := &messageLease{
		line: q, seq: pb.GetSeq(), attempt: pb.GetAttempt(), lost: s.GetLost(), key: s.GetMessage().GetKey(), node: node,
		until: l.now().Add(l.lasting(q.policy, 0, q.policy.Serve)),
	}
	if ms := held.GetUntilUnixMs(); ms != 0 {
		c.until = time.UnixMilli(ms)
	}
	l.hold(c)
	return c
}

// expire ends the claims that nobody renewed: another attempt, or a dead letter when
// the message took too many nodes along.
func (l *leases) expire(now time.Time) {
	var over []*messageLease
	for len(l.ending) > 0 && !l.ending[0].until.After(now) {
		c := heap.Pop(&l.ending).(*messageLease)
		if !c.ending {
			over = append(over, c)
		} else {
			// Its end got no answer: the state tells what became of it.
			l.recheck(c)
		}
	}
	for _, c := range over {
		l.lose(c)
	}
}

// lose ends the claim of a node that was lost.
func (l *leases) lose(c *messageLease) {
	s := &eventspb.Settle{Lease: c.pb(), Verdict: eventspb.Verdict_VERDICT_RETRY, Lost: true, Reason: "its node was lost"}
	if c.node != "" {
		s.Reason = "node " + c.node + " was lost with it"
	}
	attempts := c.line.policy.Attempts
	if attempts <= 0 {
		attempts = lostAttempts
	}
	switch {
	case c.cancelled:
		s.Verdict = eventspb.Verdict_VERDICT_DONE
	case int(c.lost)+1 >= attempts:
		s.Verdict = eventspb.Verdict_VERDICT_DEAD
	}
	l.finish(c, s)
}

// finish settles a message for the leader itself. Its claim stays until the log has the
// answer, see learn; without one the state is asked after a while.
func (l *leases) finish(c *messageLease, s *eventspb.Settle) {
	c.ending = true
	c.until = l.now().Add(finishPause)
	if c.place >= 0 {
		heap.Fix(&l.ending, c.place)
	} else {
		heap.Push(&l.ending, c)
	}
	l.commit(&eventspb.Txn{Settles: []*eventspb.Settle{s}})
}

// finishPause is how long the leader waits before it looks whether a settlement of its
// own has happened.
const finishPause = 2 * time.Second

// recheck drops a claim whose end was not heard of; if the message is still there, it
// is looked at anew.
func (l *leases) recheck(c *messageLease) {
	l.drop(c)
	l.rescan(c.line, c.seq)
}
