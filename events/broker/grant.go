package broker

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// grantBytes bounds what is handed out in one answer.
const grantBytes = 1 << 20

// leaseRequest is a node that waits for work.
type leaseRequest struct {
	node  string
	queue string // empty means any that is served
	// room is how many messages it takes, and batches how many batches.
	room, batches int
	lease         time.Duration
	got           []*eventspb.Batch
	bytes         int
	answer        chan []*eventspb.Batch // capacity 1, so that nobody waits for an asker
}

// lease hands out messages, waiting for some.
func (l *leases) lease(ctx context.Context, node string, req *eventspb.LeaseRequest) ([]*eventspb.Batch, error) {
	a := &leaseRequest{
		node: node, queue: req.GetQueue(), room: max(int(req.GetMax()), 1), batches: int(req.GetBatches()),
		lease: time.Duration(req.GetLeaseMs()) * time.Millisecond, answer: make(chan []*eventspb.Batch, 1),
	}
	if a.batches <= 0 {
		a.batches = a.room
	}
	wait := time.NewTimer(min(time.Duration(req.GetWaitMs())*time.Millisecond, events.MaxWait))
	defer wait.Stop()
	// If ctx ends before, the asker is still added, and has to be taken out below.
	if err := l.ask(ctx, func() { l.askers = append(l.askers, a) }); errors.Is(err, errEnded) {
		return nil, err
	}
	// Without a wait there still is one look at the queues, after which the leave is
	// taken: what was posted before it has been served then.
	select {
	case got := <-a.answer:
		return got, nil
	case <-wait.C:
	case <-l.done:
		return nil, errEnded
	case <-ctx.Done():
	}
	left := make(chan struct{})
	l.post(func() {
		l.askers = slices.DeleteFunc(l.askers, func(b *leaseRequest) bool { return a == b })
		if ctx.Err() != nil {
			l.takeBack(a)
		}
		close(left)
	})
	select {
	case <-left:
	case <-l.done:
		return nil, errEnded
	}
	select {
	case got := <-a.answer:
		return got, nil
	default:
		return nil, ctx.Err()
	}
}

// takeBack ends the claims of an asker that went away before it got them.
func (l *leases) takeBack(a *leaseRequest) {
	select {
	case got := <-a.answer:
		for _, b := range got {
			for _, d := range b.GetDeliveries() {
				q := l.line(b.GetQueue())
				if c := q.claims[d.GetLease().GetSeq()]; c != nil && c.attempt == d.GetLease().GetAttempt() {
					l.journal.ended(d.GetLease())
					l.drop(c)
					l.rescan(q, c.seq)
				}
			}
		}
	default:
	}
}

// serve gives every asker a batch in turn, so that a few messages are spread over all
// nodes that wait. It reports whether it stopped early.
func (l *leases) serve(now time.Time) (early bool) {
	if len(l.askers) == 0 {
		return false
	}
	for given := true; given; {
		given = false
		for _, a := range l.askers {
			if a.room <= 0 || a.batches <= 0 || a.bytes >= grantBytes {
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
	l.report(l.journal.write(l.atWork)) // before anybody gets what may end this process
	l.askers = slices.DeleteFunc(l.askers, func(a *leaseRequest) bool {
		if len(a.got) == 0 {
			return false
		}
		a.answer <- a.got
		return true
	})
	return early && len(l.askers) > 0
}

// nextBatch returns the next batch for an asker: of the queue that it names, or of the
// one that has had the least of all nodes' time.
func (l *leases) nextBatch(a *leaseRequest, now time.Time) (b *eventspb.Batch, early bool) {
	if a.queue != "" {
		return l.batch(l.line(a.queue), a, now)
	}
	for {
		name, ok := l.shares.Least(maps.Keys(l.active), now)
		if !ok {
			return nil, early
		}
		q := l.active[name]
		b, more := l.batch(q, a, now)
		if b != nil {
			return b, early
		}
		// Whatever makes it worth a look again puts it back.
		delete(l.active, name)
		if more {
			early = true
			defer l.activate(q)
		}
	}
}

// batch hands messages of a queue out, if there are any that may go.
func (l *leases) batch(q *queueState, a *leaseRequest, now time.Time) (b *eventspb.Batch, early bool) {
	n := a.room
	if a.queue == "" {
		n = min(n, max(q.policy.Batch, 1))
	}
	if q.policy.MaxInFlight > 0 {
		n = min(n, q.policy.MaxInFlight-len(q.claims))
	}
	if n <= 0 || q.frozen > 0 || a.queue == "" && !q.policy.Serve {
		return nil, false
	}
	early = l.fill(q, n, now)
	if a.queue == "" && l.gathers(q, n, now) {
		return nil, early
	}
	if len(q.ready) == 0 {
		return nil, early
	}
	b = &eventspb.Batch{Queue: q.name}
	until := now.Add(l.lasting(q.policy, a.lease, a.queue == ""))
	for len(q.ready) > 0 && len(b.GetDeliveries()) < n && (a.bytes < grantBytes || len(b.GetDeliveries()) == 0) {
		s := q.ready[0]
		// What failed before travels alone: in a batch that fails as a whole it would take
		// the others along, in the end to the dead letters.
		alone := a.queue == "" && s.GetAttempt() > 1
		if alone && len(b.GetDeliveries()) > 0 {
			break
		}
		size := proto.Size(s.GetMessage())
		q.ready, q.bytes = q.ready[1:], q.bytes-size
		c := &messageLease{
			line: q, seq: s.GetSeq(), attempt: s.GetAttempt(), lost: s.GetLost(), key: s.GetMessage().GetKey(),
			node: a.node, until: until,
		}
		l.hold(c)
		pb := c.pb()
		l.journal.begun(pb)
		b.Deliveries = append(b.Deliveries, &eventspb.Delivery{
			Lease: pb, Message: s.GetMessage(), UntilUnixMs: until.UnixMilli(), LastReason: s.GetReason(),
		})
		a.room--
		a.bytes += size
		if alone {
			break
		}
	}
	l.counts.delivered(q.name, len(b.GetDeliveries()))
	return b, early
}

// gathers reports whether a batch should wait for more messages.
func (l *leases) gathers(q *queueState, n int, now time.Time) bool {
	if len(q.ready) == 0 || q.full(n) {
		q.since = time.Time{}
		return false
	}
	if q.ready[0].GetAttempt() > 1 {
		return false // it travels alone, see batch
	}
	if q.since.IsZero() {
		q.since = now
	}
	if now.Before(q.since.Add(q.policy.Window)) {
		l.gathering[q.name] = q
		return true
	}
	q.since = time.Time{}
	return false
}

// gathered has the queues looked at whose batch has waited long enough.
func (l *leases) gathered(now time.Time) {
	for name, q := range l.gathering {
		if !now.Before(q.since.Add(q.policy.Window)) {
			delete(l.gathering, name)
			l.activate(q)
		}
	}
}
