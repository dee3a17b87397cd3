package broker

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/internal/fairshare"
)

// leases hands messages out and remembers who has which, for one leadership. Nothing
// of it is written: the nodes know what they have, and tell the next leader.
//
// One goroutine owns everything below the inbox, so it can read the state without
// holding anybody up. All others send it functions. Those who apply the log do so
// before a change is answered, so whoever has heard of a change finds it respected.
type leases struct {
	machine *store.Store
	policy  func(queue string) events.Policy
	writer  *writer
	now     func() time.Time
	log     zerolog.Logger
	counts  *counts
	path    string // of the journal

	wake chan struct{} // capacity 1: the inbox is not empty
	done chan struct{} // closed when run has returned
	wg   sync.WaitGroup

	mu    sync.Mutex
	inbox []func()
	ended bool

	// Owned by run.
	lines map[string]*queueState
	// active are served queues that may have something to hand out.
	active map[string]*queueState
	shares fairshare.Shares[string]
	askers []*leaseRequest
	ending claimHeap
	// gathering are queues whose batch waits for more.
	gathering map[string]*queueState
	// due is how far messages with a time were looked at, next when there are more.
	due  store.DuePoint
	next int64
	// open says that messages from before the leadership may be handed out: everybody has
	// said what is at work.
	open bool

	journal *journal
	// before are the claims that an earlier leadership of this node noted.
	before []*eventspb.Lease

	ctx context.Context // that of run, set before it; bounds commits
}

// errEnded is what those get who ask a leadership that is over.
var errEnded = errors.New("the leadership has ended")

func newLeases(l *leader) *leases {
	return &leases{
		machine: l.machine, policy: l.cfg.policy, writer: l.writer, now: l.cfg.clock.Now, log: l.cfg.log, counts: l.cfg.counts,
		path: l.cfg.journal,
		wake: make(chan struct{}, 1), done: make(chan struct{}),
		lines: make(map[string]*queueState), active: make(map[string]*queueState), gathering: make(map[string]*queueState),
	}
}

// post has f run by the owner of the leases, after all that was posted before. After
// the end it does nothing.
func (l *leases) post(f func()) {
	l.mu.Lock()
	if !l.ended {
		l.inbox = append(l.inbox, f)
	}
	l.mu.Unlock()
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// ask is post for those who need an answer.
func (l *leases) ask(ctx context.Context, f func()) error {
	answered := make(chan struct{})
	l.post(func() { f(); close(answered) })
	select {
	case <-answered:
		return nil
	case <-l.done:
		return errEnded
	case <-ctx.Done():
		return ctx.Err()
	}
}

// take empties the inbox.
func (l *leases) take() []func() {
	l.mu.Lock()
	defer l.mu.Unlock()
	posted := l.inbox
	l.inbox = nil
	return posted
}

// run owns the leases until ctx ends.
func (l *leases) run(ctx context.Context) {
	defer l.end()
	l.begin()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		for _, f := range l.take() {
			f()
		}
		now := l.now()
		l.expire(now)
		l.releaseDelayed(now)
		l.gathered(now)
		early := l.serve(now)
		timer.Reset(l.pause(now))
		if early {
			continue
		}
		select {
		case <-l.wake:
		case <-timer.C:
		case <-ctx.Done():
			return
		}
	}
}

// end lets nobody wait for an answer.
func (l *leases) end() {
	l.mu.Lock()
	l.ended, l.inbox = true, nil
	l.mu.Unlock()
	close(l.done)
	l.wg.Wait()
	l.report(l.journal.close())
}

// begin notes what there was before the leadership. It is not handed out until release.
func (l *leases) begin() {
	var err error
	l.journal, l.before, err = openJournal(l.path)
	l.report(err)
	l.due.Ms = l.now().UnixMilli()
	found, err := l.machine.Queues()
	l.report(err)
	for _, f := range found {
		q := l.line(f.Queue)
		q.old, q.cursor = f.Seq, f.Seq
	}
	l.lookAhead()
}

// release has everything handed out that nobody said he had.
func (l *leases) release() {
	if l.open {
		return
	}
	l.open = true
	for _, pb := range l.before {
		// Nobody has it, although it was handed out: its node was lost, and perhaps this one.
		if c := l.adopt("", &eventspb.Held{Lease: pb}); c != nil {
			l.lose(c)
		}
	}
	l.before = nil
	for _, q := range l.lines {
		l.restart(q)
	}
}

// atWork yields all claims.
func (l *leases) atWork(yield func(*eventspb.Lease) bool) {
	for _, c := range l.ending {
		if !yield(c.pb()) {
			return
		}
	}
}

// refresh looks at the policies again.
func (l *leases) refresh() {
	for _, q := range l.lines {
		q.policy = l.policy(q.name)
		l.activate(q)
	}
}

// activate says that a queue may have something to hand out.
func (l *leases) activate(q *queueState) {
	if q.policy.Serve && l.lines[q.name] == q { // or it was dropped
		l.active[q.name] = q
	}
}

// releaseDelayed finds the messages whose time has come.
func (l *leases) releaseDelayed(now time.Time) {
	if now.UnixMilli() < l.due.Ms-1 {
		// The clock was set back: what was due a moment ago is not any more.
		l.due = store.DuePoint{Ms: now.UnixMilli() + 1}
		l.lookAhead()
	}
	if l.next == 0 || l.next > now.UnixMilli() {
		return
	}
	for {
		found, err := l.machine.Due(now.UnixMilli(), l.due, lookTurn)
		l.report(err)
		for _, d := range found {
			l.rescan(l.line(d.Queue), d.Seq)
			l.due = d
		}
		if len(found) < lookTurn {
			break
		}
	}
	// Nothing can be added before now that would not be seen right away.
	l.due = store.DuePoint{Ms: now.UnixMilli() + 1}
	l.lookAhead()
}

// lookAhead finds out when the next message's time comes.
func (l *leases) lookAhead() {
	next, ok, err := l.machine.NextDue(l.due.Ms - 1) // which tells what comes after a time
	l.report(err)
	if l.next = 0; ok {
		l.next = next
	}
}

// pause returns how long nothing happens by itself.
func (l *leases) pause(now time.Time) time.Duration {
	d := time.Hour
	if len(l.ending) > 0 {
		d = min(d, l.ending[0].until.Sub(now))
	}
	if l.next != 0 {
		d = min(d, time.UnixMilli(l.next).Sub(now))
	}
	for _, q := range l.gathering {
		d = min(d, q.since.Add(q.policy.Window).Sub(now))
	}
	return max(d, time.Millisecond)
}

// commit writes the leader's own transactions. Their results come back through learn.
func (l *leases) commit(txns ...*eventspb.Txn) {
	l.wg.Go(func() {
		// Bounded by the writer. What fails is seen by recheck.
		if _, err := l.writer.commit(l.ctx, txns...); err != nil && l.ctx.Err() == nil {
			l.log.Warn().Err(err).Msg("end of a claim not written")
		}
	})
}

// report logs what reading the state failed with. The messages are still there, and are
// looked at again after the next change.
func (l *leases) report(err error) {
	if err != nil && l.ctx.Err() == nil {
		l.log.Error().Err(err).Msg("queue not read")
	}
}
