package broker

import (
	"context"
	"sync"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// watchers wakes the requests that wait for a message to be settled or removed. Its zero value is ready.
type watchers struct {
	mu      sync.Mutex
	byQueue map[string]map[uint64]*watch // guarded by mu; then by sequence number
}

// watch is shared by the requests that wait for one message.
type watch struct {
	changed  chan struct{}
	requests int
}

// watch returns a channel that the message's next change closes. Call stop once the wait is over.
func (w *watchers) watch(queue string, seq uint64) (changed <-chan struct{}, stop func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byQueue == nil {
		w.byQueue = map[string]map[uint64]*watch{}
	}
	if w.byQueue[queue] == nil {
		w.byQueue[queue] = map[uint64]*watch{}
	}
	one := w.byQueue[queue][seq]
	if one == nil {
		one = &watch{changed: make(chan struct{})}
		w.byQueue[queue][seq] = one
	}
	one.requests++
	return one.changed, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		one.requests--
		if one.requests == 0 && w.byQueue[queue][seq] == one {
			w.wakeLocked(queue, seq)
		}
	}
}

// observe wakes the watchers of each message that an applied transaction may have settled or removed.
func (w *watchers) observe(txn *eventspb.Txn, out *eventspb.Outcome) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.byQueue) == 0 {
		return
	}
	for _, s := range txn.GetSettles() {
		w.wakeLocked(s.GetLease().GetQueue(), s.GetLease().GetSeq())
	}
	for _, r := range out.GetReplaced() {
		w.wakeLocked(r.GetQueue(), r.GetSeq())
	}
	for _, p := range txn.GetPurges() {
		for _, seq := range p.GetSeqs() {
			w.wakeLocked(p.GetQueue(), seq)
		}
		if len(p.GetSeqs()) == 0 {
			w.wakeQueueLocked(p.GetQueue())
		}
	}
	for _, d := range txn.GetDrops() {
		w.wakeQueueLocked(d.GetQueue())
	}
}

func (w *watchers) wakeQueueLocked(queue string) {
	for seq := range w.byQueue[queue] {
		w.wakeLocked(queue, seq)
	}
}

func (w *watchers) wakeLocked(queue string, seq uint64) {
	one := w.byQueue[queue][seq]
	if one == nil {
		return
	}
	close(one.changed)
	delete(w.byQueue[queue], seq)
	if len(w.byQueue[queue]) == 0 {
		delete(w.byQueue, queue)
	}
}

// await returns once the message that a request names is not live, has gone past the request's attempt, or
// the request's time is up. gone means that no queue has the message, and no dead letter either.
func (l *leader) await(ctx context.Context, req *eventspb.BrowseRequest) (gone bool, _ error) {
	_, app, _, _ := events.Split(req.GetPrefix())
	l.leases.awaited.note(app, l.cfg.clock.Now())
	if err := l.proposer.readBarrier(ctx); err != nil {
		return false, err
	}
	timeout := time.NewTimer(min(time.Duration(req.GetWaitMs())*time.Millisecond, events.MaxWait))
	defer timeout.Stop()
	var watched *eventspb.Stored
	var changed <-chan struct{}
	stop := func() {}
	defer func() { stop() }()
	for waiter := req.GetWaiter(); ; {
		m, err := l.store.Find(req.GetPrefix(), req.GetId())
		retried := req.GetWaitAttempt() != 0 && m.GetAttempt() > req.GetWaitAttempt()
		if m == nil || m.GetState() == eventspb.State_STATE_DEAD || retried {
			return m == nil && err == nil, err
		}
		// A change between a read and the watch would be missed, so each new watch is followed by another read.
		if watched.GetQueue() != m.GetQueue() || watched.GetSeq() != m.GetSeq() {
			stop()
			changed, stop = l.watchers.watch(m.GetQueue(), m.GetSeq())
			watched = &eventspb.Stored{Queue: m.GetQueue(), Seq: m.GetSeq()} // without its payload
			continue
		}
		if waiter != nil {
			_, done, err := l.beginWait(ctx, waiter, m)
			if err != nil {
				return false, err
			}
			defer done()
			waiter = nil
		}
		select {
		case <-changed:
			watched = nil
		case <-timeout.C:
			return false, nil
		case <-l.leases.done:
			return false, unavailable(errLeadershipLost)
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
}

// Await blocks until the message that req names by its ID is done, dead or removed, or until req.WaitMs has passed.
// gone means that it is neither live nor a dead letter.
func (c *Client) Await(ctx context.Context, req *eventspb.BrowseRequest) (gone bool, err error) {
	deadline := time.Now().Add(min(time.Duration(req.GetWaitMs())*time.Millisecond, events.MaxWait))
	ctx, cancel := context.WithDeadline(ctx, deadline.Add(callTimeout))
	defer cancel()
	err = c.finder.poll(ctx, func(ctx context.Context, leader eventspb.EventsClient) error {
		res, err := leader.Browse(ctx, &eventspb.BrowseRequest{
			Prefix: req.GetPrefix(), Id: req.GetId(), Brief: true, WaitAttempt: req.GetWaitAttempt(), WaitMs: time.Until(deadline).Milliseconds(),
			Waiter: events.WaiterOf(ctx),
		})
		gone = err == nil && len(res.GetMessages()) == 0
		return err
	})
	return gone, err
}
