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

// leaseManager delivers messages and tracks their leases for one term. Leases are not
// replicated: nodes report theirs to the next leader.
//
// One goroutine owns the fields marked below, so it can read the store without blocking
// other goroutines, which post functions to its inbox. A change is posted before it is
// acknowledged, so any later request observes it.
type leases struct {
	machine *store.Store
	policy  func(queue string) events.Policy
	writer  *writer
	now     func() time.Time
	log     zerolog.Logger
	counts  *counts
	path    string // the journal's path

	wake chan struct{} // capacity 1: the inbox is not empty
	done chan struct{} // closed when run has returned
	wg   sync.WaitGroup

	mu    sync.Mutex
	inbox []func()
	ended bool

	// Owned by run.
	lines map[string]*queueState
	// active holds the served queues that may have deliverable messages.
	active map[string]*queueState
	shares fairshare.Shares[string]
	askers []*leaseRequest
	ending claimHeap
	// batching holds the queues with an open batch window.
	gathering map[string]*queueState
	// due is the scan position among delayed messages, and next is when the next one
	// becomes due.
	due  store.DuePoint
	next int64
	// recovered means that nodes have reported their leases, so messages from before
	// this term may be delivered.
	open bool

	journal *journal
	// journaled holds the leases that this node granted in an earlier term.
	before []*eventspb.Lease

	ctx context.Context // run's context, set before run starts; bounds commits
}

// errLeadershipLost is returned for requests to a leader whose term is over.
var errEnded = errors.New("leadership lost")

func newLeases(l *leader) *leases {
	return &leases{
		machine: l.machine, policy: l.cfg.policy, writer: l.writer, now: l.cfg.clock.Now, log: l.cfg.log, counts: l.cfg.counts,
		path: l.cfg.journal,
		wake: make(chan struct{}, 1), done: make(chan struct{}),
		lines: make(map[string]*queueState), active: make(map[string]*queueState), gathering: make(map[string]*queueState),
	}
}

// post queues f to run on the manager's goroutine, in order. It is a no-op after stop.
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

// do posts f and waits for it to run.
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

// run is the manager's event loop. It returns when ctx is done.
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

// stop unblocks all callers and closes the journal.
func (l *leases) end() {
	l.mu.Lock()
	l.ended, l.inbox = true, nil
	l.mu.Unlock()
	close(l.done)
	l.wg.Wait()
	l.report(l.journal.close())
}

// start records which messages predate this term. They are not delivered until
// finishRecovery.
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

// finishRecovery makes deliverable all messages that no node reported as leased.
func (l *leases) release() {
	if l.open {
		return
	}
	l.open = true
	for _, pb := range l.before {
		// The lease was granted but not reported, so its node, possibly this one, has
		// crashed.
		if c := l.adopt("", &eventspb.Held{Lease: pb}); c != nil {
			l.lose(c)
		}
	}
	l.before = nil
	for _, q := range l.lines {
		l.restart(q)
	}
}

// inFlight yields all leases.
func (l *leases) atWork(yield func(*eventspb.Lease) bool) {
	for _, c := range l.ending {
		if !yield(c.pb()) {
			return
		}
	}
}

// refresh reloads the policies.
func (l *leases) refresh() {
	for _, q := range l.lines {
		q.policy = l.policy(q.name)
		l.activate(q)
	}
}

// activate marks a queue as possibly having deliverable messages.
func (l *leases) activate(q *queueState) {
	if q.policy.Serve && l.lines[q.name] == q { // skip dropped queues
		l.active[q.name] = q
	}
}

// releaseDelayed rescans the delayed messages that have become due.
func (l *leases) releaseDelayed(now time.Time) {
	if now.UnixMilli() < l.due.Ms-1 {
		// The clock moved backwards, so messages that were due are delayed again.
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
	// A message added later with an earlier time is deliverable immediately, so this
	// scan can skip it.
	l.due = store.DuePoint{Ms: now.UnixMilli() + 1}
	l.lookAhead()
}

// lookAhead finds when the next delayed message becomes due.
func (l *leases) lookAhead() {
	next, ok, err := l.machine.NextDue(l.due.Ms - 1) // NextDue excludes the given time
	l.report(err)
	if l.next = 0; ok {
		l.next = next
	}
}

// nextWake returns the time until the next lease expiry, due message or batch deadline.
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

// commit proposes the leader's own transactions in the background. Results arrive
// through onApplied.
func (l *leases) commit(txns ...*eventspb.Txn) {
	l.wg.Go(func() {
		// The writer enforces a timeout, and recheck recovers from failures.
		if _, err := l.writer.commit(l.ctx, txns...); err != nil && l.ctx.Err() == nil {
			l.log.Warn().Err(err).Msg("failed to settle an expired lease or message")
		}
	})
}

// report logs a storage error. No messages are lost: they are scanned again after the
// next change.
func (l *leases) report(err error) {
	if err != nil && l.ctx.Err() == nil {
		l.log.Error().Err(err).Msg("failed to access queue state")
	}
}
