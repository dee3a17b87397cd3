package broker

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/events/window"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/fairshare"
	"github.com/covey-dev/covey/internal/wake"
)

// leaseManager delivers messages and tracks their leases for one term. Leases are not
// replicated: nodes report theirs to the next leader.
//
// One goroutine owns the fields marked below, so it can read the store without blocking
// other goroutines, which post functions to its inbox. A change is posted before it is
// acknowledged, so any later request observes it.
//
// This file has the loop. Each of the manager's jobs has a file, with the state that it owns:
//
//	takeover.go    what a new leader holds back until it knows the earlier leases
//	applied.go     what applied transactions change
//	delays.go      when delayed messages become due
//	lines.go       which messages wait in which line
//	pick.go        whose turn it is
//	grouplimit.go  each group's limits
//	pace.go        each queue's window and each function's rate
//	pool.go        what the queues of a function's tasks share
//	agenda.go      which queue is looked at next
//	place.go       which node gets a message
//	grant.go       the nodes' requests, and their batches
//	expiry.go      renewing leases, and settling lost ones
//	remove.go      keeping purges and replacements away from leased messages
//	marks.go       ending the messages that were cancelled or replaced while leased
//	waiters.go     handlers that wait for other calls
type leaseManager struct {
	store  *store.Store
	policy func(queue string) events.Policy
	fleet  Fleet // may be nil
	writer *writer
	now    func() time.Time // the replicated clock
	wall   clock.Clock
	slack  func(node string) time.Duration // may be nil
	log    zerolog.Logger
	// neighbors is shared by the windows of all queues, because apps may share a database.
	neighbors window.Neighbors
	counters  *counters
	path      string // the journal's path
	awaited   awaitedApps
	drained   *notifier // the leader's

	wake chan struct{} // capacity 1: the inbox is not empty
	done chan struct{} // closed when run has returned
	wg   sync.WaitGroup

	mu      sync.Mutex
	inbox   []func()
	stopped bool

	// Owned by run.
	queues      map[string]*queueState
	pools       map[string]*pool
	passes      uint64 // counts the calls of serveAny
	agenda      agenda
	shares      fairshare.Shares[string]
	requests    []*leaseRequest
	expiries    leaseHeap
	groupTimers groupTimers
	delays      delays
	takeover
	// fence is the latest fencing token.
	fence uint64
	// askers holds the requests for served queues during serve, by node. seen is when each node last had one.
	askers map[string]*leaseRequest
	seen   map[string]time.Time
	// buckets enforces the functions' rates.
	buckets map[state.FunctionKey]*tokenBucket
	// waiters counts the leases of each group whose handlers wait.
	waiters map[uint64]int
	// forgotAt is when forgetIdle last ran.
	forgotAt time.Time
	scratch  []candidate // for candidates

	journal *journal

	ctx context.Context // run's context, set before run starts; bounds commits
}

// errLeadershipLost is returned for requests to a leader whose term is over.
var errLeadershipLost = errors.New("leadership lost")

func newLeaseManager(l *leader) *leaseManager {
	return &leaseManager{
		slack: l.cfg.slack, drained: l.drained, waiters: map[uint64]int{},
		store: l.store, policy: l.cfg.policy, writer: l.writer, now: l.cfg.clock.Now, log: l.cfg.log, counters: l.cfg.counters,
		fleet: l.cfg.fleet, askers: map[string]*leaseRequest{}, seen: map[string]time.Time{}, buckets: map[state.FunctionKey]*tokenBucket{},
		path: l.cfg.journal, wall: l.cfg.wall, fence: l.cfg.skip.FirstFence(l.cfg.term),
		wake: make(chan struct{}, 1), done: make(chan struct{}),
		queues: make(map[string]*queueState), pools: map[string]*pool{}, agenda: newAgenda(), delays: delays{store: l.store},
	}
}

// post queues f to run on the manager's goroutine, in order. It is a no-op after stop.
func (l *leaseManager) post(f func()) {
	l.mu.Lock()
	if !l.stopped {
		l.inbox = append(l.inbox, f)
	}
	l.mu.Unlock()
	wake.Up(l.wake)
}

// do posts f and waits for it to run.
func (l *leaseManager) do(ctx context.Context, f func()) error {
	answered := make(chan struct{})
	l.post(func() { f(); close(answered) })
	select {
	case <-answered:
		return nil
	case <-l.done:
		return errLeadershipLost
	case <-ctx.Done():
		return ctx.Err()
	}
}

// take empties the inbox.
func (l *leaseManager) take() []func() {
	l.mu.Lock()
	defer l.mu.Unlock()
	posted := l.inbox
	l.inbox = nil
	return posted
}

// run is the manager's event loop. It returns when ctx is done.
func (l *leaseManager) run(ctx context.Context) {
	defer l.stop()
	l.start()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		for _, f := range l.take() {
			f()
		}
		now := l.now()
		l.expire(now)
		l.endQuarantine(now)
		l.releaseDelayed(now)
		l.fireTimers(now)
		l.wakeGroups(now)
		l.forgetIdle(now)
		early := l.serve(now)
		timer.Reset(l.nextWake(now))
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
func (l *leaseManager) stop() {
	l.mu.Lock()
	l.stopped = true
	l.inbox = nil
	l.mu.Unlock()
	close(l.done)
	l.wg.Wait()
	l.report(l.journal.close())
}

// inFlight yields all leases.
func (l *leaseManager) inFlight(yield func(*eventspb.Lease) bool) {
	for _, c := range l.expiries {
		if !yield(c.pb()) {
			return
		}
	}
}

// refresh reloads the policies. A policy change may have deleted queues, so it first forgets those.
func (l *leaseManager) refresh() {
	l.forgetDeleted()
	for _, b := range l.buckets {
		b.line = nil
	}
	for _, q := range l.queues {
		q.policy = l.policy(q.name)
		q.pool = l.poolOf(q)
		q.placeAgain()
		q.waitsFor = nil // it may call another function now
		l.activate(q)
	}
	l.forgetPools()
}

// forgetDeleted drops idle accounts, and the state of queues that the store does not have. A
// settlement that arrives after its queue was dropped creates such state again.
func (l *leaseManager) forgetDeleted() {
	l.shares.Forget(l.now())
	found, err := l.store.Queues()
	if err != nil {
		l.report(err)
		return
	}
	stored := make(map[string]bool, len(found))
	for _, f := range found {
		stored[f.Queue] = true
	}
	for name, q := range l.queues {
		if !stored[name] && len(q.leases) == 0 && q.paused == 0 {
			l.forgetQueue(q)
		}
	}
}

func (l *leaseManager) forgetQueue(q *queueState) {
	delete(l.queues, q.name)
	delete(l.pools, q.name)
	delete(q.pool.heldBack, q)
	l.agenda.remove(q)
	l.leaveLine(q)
}

// nextWake returns the time until the next lease expiry, due message or timer.
func (l *leaseManager) nextWake(now time.Time) time.Duration {
	d := time.Hour
	if timers := l.agenda.timers; len(timers) > 0 {
		d = timers[0].wakeAt.Sub(now)
	}
	if len(l.expiries) > 0 {
		d = min(d, l.expiries[0].until.Sub(now))
	}
	for _, end := range [...]time.Time{l.orderQuarantine, l.jobsQuarantine} {
		if !end.IsZero() {
			d = min(d, end.Sub(now))
		}
	}
	if len(l.groupTimers) > 0 {
		d = min(d, l.groupTimers[0].at.Sub(now))
	}
	if next := l.delays.next; next != 0 {
		d = min(d, time.UnixMilli(next).Sub(now))
	}
	return max(d, time.Millisecond)
}

// commit proposes the leader's own transactions in the background. Results arrive
// through onApplied.
func (l *leaseManager) commit(txns ...*eventspb.Txn) {
	l.wg.Go(func() {
		// The writer enforces a timeout, and recheck recovers from failures.
		if _, err := l.writer.commit(l.ctx, txns...); err != nil && l.ctx.Err() == nil {
			l.log.Warn().Err(err).Msg("failed to settle an expired lease")
		}
	})
}

// report logs a storage error. No messages are lost: they are scanned again after the
// next change.
func (l *leaseManager) report(err error) {
	if err != nil && l.ctx.Err() == nil {
		l.log.Error().Err(err).Msg("failed to access queue state")
	}
}
