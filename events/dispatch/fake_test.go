package dispatch

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// fakeBroker is an in-memory broker with attempts, delays, items and failure injection.
type fakeBroker struct {
	mu      sync.Mutex
	queues  map[string][]*entry // guarded by mu
	items   map[string]*eventspb.Put
	streams map[string][]*eventspb.Message
	seq     uint64
	batch   int
	changed chan struct{} // closed and replaced at each change
	fail    func(*eventspb.Txn) error
	// commitTime is how long a commit takes. idlePeer makes another node want what this one offers.
	commitTime time.Duration
	idlePeer   bool
	unhurried  bool
}

type entry struct {
	*eventspb.Stored
	leaseLost context.Context
	lose      context.CancelCauseFunc
	leased    bool
	vacated   bool
}

func after(delayMs int64) int64 {
	if delayMs == 0 {
		return 0
	}
	return time.Now().UnixMilli() + delayMs
}

func newFakeBroker() *fakeBroker {
	return &fakeBroker{
		queues: map[string][]*entry{}, items: map[string]*eventspb.Put{}, streams: map[string][]*eventspb.Message{},
		batch: 1, changed: make(chan struct{}),
	}
}

func (p *fakeBroker) notifyLocked() {
	close(p.changed)
	p.changed = make(chan struct{})
}

func (p *fakeBroker) Append(_ context.Context, messages ...*eventspb.Append) ([]*eventspb.Receipt, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.appendLocked(messages)
	return make([]*eventspb.Receipt, len(messages)), nil
}

func (p *fakeBroker) appendLocked(messages []*eventspb.Append) {
	for _, a := range messages {
		m := &eventspb.Message{}
		if err := proto.Unmarshal(a.GetMessage(), m); err != nil {
			panic(err)
		}
		p.seq++
		if a.GetStream() != "" {
			p.streams[a.GetStream()] = append(p.streams[a.GetStream()], m)
			continue
		}
		p.queues[a.GetQueue()] = append(p.queues[a.GetQueue()], &entry{Stored: &eventspb.Stored{
			Queue: a.GetQueue(), Seq: p.seq, Attempt: 1, Message: m, NotBeforeUnixMs: after(a.GetDelayMs()), State: eventspb.State_STATE_READY,
		}})
	}
	p.notifyLocked()
}

func (p *fakeBroker) Lease(ctx context.Context, req *eventspb.LeaseRequest) ([]*events.Work, error) {
	end := time.Now().Add(time.Duration(req.GetWaitMs()) * time.Millisecond)
	for {
		p.mu.Lock()
		works, next := p.leaseLocked(req)
		changed := p.changed
		p.mu.Unlock()
		if len(works) > 0 || !time.Now().Before(end) {
			return works, nil
		}
		if next.IsZero() || next.After(end) {
			next = end
		}
		timer := time.NewTimer(time.Until(next))
		select {
		case <-ctx.Done():
			timer.Stop()
			return nil, ctx.Err()
		case <-changed:
			timer.Stop()
		case <-timer.C:
		}
	}
}

func (p *fakeBroker) leaseLocked(req *eventspb.LeaseRequest) (works []*events.Work, next time.Time) {
	limit := int(req.GetMax())
	for _, offer := range req.GetOffers() {
		if p.idlePeer {
			works = append(works, &events.Work{Queue: offer.GetQueue(), Wanted: true})
		}
	}
	for queue, entries := range p.queues {
		if hold := cmp.Or(req.GetHold()[queue], req.GetDefaultHold()); p.heldLocked(queue) >= int(hold)*p.batch {
			continue
		}
		w := &events.Work{Queue: queue}
		for _, e := range entries {
			due := time.UnixMilli(e.GetNotBeforeUnixMs())
			switch {
			case e.leased || e.GetState() == eventspb.State_STATE_DEAD:
			case due.After(time.Now()):
				if next.IsZero() || due.Before(next) {
					next = due
				}
			case len(w.Tasks) < min(p.batch, limit):
				e.leased, e.vacated = true, false
				e.leaseLost, e.lose = context.WithCancelCause(context.Background())
				w.Tasks = append(w.Tasks, &events.Task{Revoked: e.leaseLost, Delivery: &eventspb.Delivery{
					Lease: &eventspb.Lease{Queue: queue, Seq: e.GetSeq(), Attempt: e.GetAttempt()}, Message: e.GetMessage(), LastReason: e.GetReason(), FailedOn: e.GetFailedOn(), Lost: e.GetLost(), Crashes: e.GetCrashes(),
					AgeMs: time.Now().UnixMilli() - e.GetMessage().GetTimeUnixMs(), Unhurried: p.unhurried,
				}})
			}
		}
		if limit -= len(w.Tasks); len(w.Tasks) > 0 {
			works = append(works, w)
		}
	}
	return works, next
}

func (p *fakeBroker) heldLocked(queue string) (n int) {
	for _, e := range p.queues[queue] {
		if e.leased && !e.vacated {
			n++
		}
	}
	return n
}

// held returns the number of a queue's leases, once the dispatcher has come to rest.
func (p *fakeBroker) held(queue string) int {
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.heldLocked(queue)
}

func (p *fakeBroker) Settle(ctx context.Context, settles ...*eventspb.Settle) error {
	_, err := p.Commit(ctx, &eventspb.Txn{Settles: settles})
	return err
}

func (p *fakeBroker) Commit(ctx context.Context, txn *eventspb.Txn) (*eventspb.Outcome, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	time.Sleep(p.commitTime)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.fail != nil {
		if err := p.fail(txn); err != nil {
			return nil, err
		}
	}
	for _, s := range txn.GetSettles() {
		if e := p.findLocked(s.GetLease()); e == nil {
			return nil, events.ErrLeaseLost
		}
	}
	for _, s := range txn.GetSettles() {
		p.settleLocked(s)
	}
	for _, put := range txn.GetPuts() {
		p.items[put.GetKeyspace()+put.GetKey()] = put
	}
	p.appendLocked(txn.GetAppends())
	return &eventspb.Outcome{}, nil
}

func (p *fakeBroker) vacate(_ context.Context, leases ...*eventspb.Lease) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range leases {
		if e := p.findLocked(c); e != nil {
			e.vacated = true
		}
	}
	p.notifyLocked()
	return nil
}

func (p *fakeBroker) findLocked(c *eventspb.Lease) *entry {
	for _, e := range p.queues[c.GetQueue()] {
		if e.GetSeq() == c.GetSeq() && e.GetAttempt() == c.GetAttempt() && e.leased {
			return e
		}
	}
	return nil
}

func (p *fakeBroker) settleLocked(s *eventspb.Settle) {
	e := p.findLocked(s.GetLease())
	e.leased, e.Reason, e.NotBeforeUnixMs = false, s.GetReason(), after(s.GetDelayMs())
	e.FailedOn = s.GetFailedOn()
	switch s.GetVerdict() {
	case eventspb.Verdict_VERDICT_RETRY:
		e.Attempt++
		if s.GetLost() {
			e.Lost++
		}
		if s.GetCrashed() {
			e.Crashes++
		}
	case eventspb.Verdict_VERDICT_DEAD:
		e.State = eventspb.State_STATE_DEAD
	case eventspb.Verdict_VERDICT_DONE:
		p.queues[e.GetQueue()] = slices.DeleteFunc(p.queues[e.GetQueue()], func(o *entry) bool { return o == e })
	}
}

// lose revokes a message's lease or cancels the message.
func (p *fakeBroker) lose(id string, cause error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, entries := range p.queues {
		for _, e := range entries {
			if e.GetMessage().GetId() != id || !e.leased {
				continue
			}
			if cause == events.ErrLeaseLost { //nolint:errorlint // the test's own value
				e.leased = false
				e.Attempt++
				e.NotBeforeUnixMs = time.Now().Add(time.Hour).UnixMilli()
			}
			e.lose(cause)
		}
	}
}

// left returns the messages remaining in a queue.
func (p *fakeBroker) left(queue string) []*eventspb.Stored {
	p.mu.Lock()
	defer p.mu.Unlock()
	var all []*eventspb.Stored
	for _, e := range p.queues[queue] {
		all = append(all, e.Stored)
	}
	return all
}

func (*fakeBroker) Extend(context.Context, *eventspb.Lease, time.Duration) error { return nil }

func (*fakeBroker) Read(context.Context, *eventspb.ReadRequest) (*eventspb.ReadResponse, error) {
	return &eventspb.ReadResponse{}, nil
}

func (*fakeBroker) Get(context.Context, string, string) (*eventspb.Item, error) { return nil, nil }

func (*fakeBroker) Range(context.Context, *eventspb.RangeRequest) (*eventspb.RangeResponse, error) {
	return &eventspb.RangeResponse{}, nil
}
