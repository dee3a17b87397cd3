package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/internal/clock"
)

// leaderConfig configures one term as leader.
type leaderConfig struct {
	// slack, if set, is Broker.slack.
	slack    func(node string) time.Duration
	account  AccountFunc // may be nil
	policy   func(name string) events.Policy
	deleted  func(name string) bool // may be nil
	fleet    Fleet                  // may be nil
	wall     clock.Clock
	clock    replicatedClock
	dates    clock.Dates // nil means that no timer fires
	log      zerolog.Logger
	counters *counters
	// refreshPolicies is Config.RefreshPolicies.
	refreshPolicies func(context.Context) error
	// almostFull, if set, reports whether the store is near its limit.
	almostFull func() bool
	// journal is the path of the lease journal, or empty for none.
	journal string
	// term is the Raft term.
	term uint64
	// skip is the latest jump of the counters, as of the start of the term.
	skip store.Skip
	// recover collects each node's leases and passes them to adopt. It calls resume once it has
	// waited long enough for the live nodes. It reports whether all nodes have responded.
	recover func(ctx context.Context, adopt adoptFunc, resume func()) (complete bool)
}

// adoptFunc receives a node's report of its leases.
type adoptFunc func(node string, report *eventspb.HoldingResponse)

// leader performs the leader-only work for one term. It does not depend on Raft.
type leader struct {
	cfg      leaderConfig
	store    *store.Store
	proposer proposer
	writer   *writer
	leases   *leaseManager
	fanout   *fanout
	notifier *notifier
	// deletions wakes the requests that wait for an item's deletion, by keyspace and key.
	deletions *notifier
	// drained wakes the requests that wait for a group's last message.
	drained  *notifier
	timers   timers
	turns    turns
	upcoming upcoming
	watchers watchers
	// counts passes the surveys that are still counting to finishCounts.
	counts chan *eventspb.SurveyRequest
	// recovered is closed once the nodes have reported their leases from earlier terms.
	recovered chan struct{}
	// confirmed is a recent time, on the replicated clock, at which a quorum still followed this leader.
	confirmed atomic.Pointer[time.Time]
}

func newLeader(cfg leaderConfig, m *store.Store, p proposer) *leader {
	l := &leader{cfg: cfg, store: m, proposer: p, writer: newWriter(stampingProposer{p, cfg.wall, cfg.clock}), notifier: newNotifier()}
	l.recovered = make(chan struct{})
	l.deletions = newNotifier()
	l.drained = newNotifier()
	l.timers.armed = make(chan struct{}, 1)
	l.counts = make(chan *eventspb.SurveyRequest, maxPendingCounts)
	l.leases = newLeaseManager(l)
	l.fanout = newFanout(l)
	return l
}

// run serves as leader until ctx is done. Later requests fail.
func (l *leader) run(ctx context.Context) {
	var tasks sync.WaitGroup
	l.leases.ctx = ctx
	tasks.Go(func() { l.leases.run(ctx) })
	tasks.Go(func() { l.fanout.run(ctx) })
	tasks.Go(func() { l.maintain(ctx) })
	tasks.Go(func() { l.fireTimers(ctx) })
	tasks.Go(func() { l.finishCounts(ctx) })
	resume := sync.OnceFunc(func() {
		l.leases.post(l.leases.finishRecovery)
		close(l.recovered)
	})
	adopt := func(node string, report *eventspb.HoldingResponse) {
		l.leases.post(func() { l.leases.adoptReport(node, report) })
	}
	if l.cfg.recover(ctx, adopt, resume) {
		l.leases.post(l.leases.allReported)
	}
	resume()
	<-ctx.Done()
	l.writer.close()
	tasks.Wait()
}

// onApplied notifies the lease manager, stream readers and fanout of applied
// transactions.
func (l *leader) onApplied(txns []*eventspb.Txn, results []*eventspb.TxnResult) {
	l.leases.post(func() { l.leases.onApplied(txns, results) })
	for i, txn := range txns {
		if results[i].GetOutcome() == nil {
			continue
		}
		l.timers.observe(txn)
		l.notifyDrained(txn, results[i].GetOutcome())
		l.watchers.observe(txn, results[i].GetOutcome())
		for _, d := range txn.GetDeletes() {
			l.deletions.notify(d.GetKeyspace() + "/" + d.GetKey())
		}
		for _, stream := range changedStreams(txn) {
			l.notifier.notify(stream)
			l.fanout.notify(stream)
		}
	}
}

// changedStreams returns the streams that a transaction added records to.
func changedStreams(txn *eventspb.Txn) (streams []string) {
	for _, a := range txn.GetAppends() {
		if a.GetStream() != "" {
			streams = append(streams, a.GetStream())
		}
	}
	for _, p := range txn.GetPuts() {
		if p.GetEmit() != "" {
			streams = append(streams, p.GetEmit())
		}
	}
	for _, d := range txn.GetDeletes() {
		if d.GetEmit() != "" {
			streams = append(streams, d.GetEmit())
		}
	}
	for _, s := range txn.GetSubscribes() {
		streams = append(streams, s.GetStream()) // a replay has old records to copy
	}
	return streams
}

// policiesChanged reloads the policies.
func (l *leader) policiesChanged() {
	l.leases.post(l.leases.refresh)
	l.fanout.notifyAll()
}

// commit applies transactions that nodes sent.
func (l *leader) commit(ctx context.Context, txns []*eventspb.Txn) ([]*eventspb.TxnResult, error) {
	results := make([]*eventspb.TxnResult, len(txns))
	own := make([]*eventspb.Txn, 0, len(txns))
	for i, txn := range txns {
		results[i] = l.judge(txn)
		if results[i] != nil {
			continue
		}
		txn = l.sanitize(txn)
		own = append(own, txn)
		if len(txn.GetPurges()) > 0 || replaces(txn) {
			done, err := l.prepareRemoval(ctx, txn)
			if err != nil {
				return nil, err
			}
			defer done()
		}
	}
	began := l.cfg.clock.Now()
	applied, err := l.writer.commit(ctx, own...)
	if err != nil {
		return nil, err
	}
	if len(own) > 0 { // the leases of these messages then need no confirmation of their own
		l.confirmed.Store(&began)
	}
	for i := range results {
		if results[i] == nil {
			results[i] = applied[0]
			applied = applied[1:]
		}
	}
	return results, nil
}

// judge returns a refusal if a transaction must stay out of the log, and otherwise nil.
func (l *leader) judge(txn *eventspb.Txn) *eventspb.TxnResult {
	if refusal := store.RefuseDeleted(txn, l.isDeleted); refusal != nil {
		return &eventspb.TxnResult{Result: &eventspb.TxnResult_Refusal{Refusal: refusal}}
	}
	return refuseInvalid(txn)
}

func (l *leader) isDeleted(name string) bool { return l.cfg.deleted != nil && l.cfg.deleted(name) }

// beginRead waits until the store has all acknowledged writes. It refuses a deleted incarnation, whose
// data a lagging node would otherwise pass off as its successor's.
func (l *leader) beginRead(ctx context.Context, names ...string) error {
	if slices.ContainsFunc(names, l.isDeleted) {
		return events.ErrDeleted
	}
	return l.proposer.readBarrier(ctx)
}

// sanitize returns a shallow copy of txn without leader-only operations.
func (l *leader) sanitize(txn *eventspb.Txn) *eventspb.Txn {
	return &eventspb.Txn{
		Conditions: txn.GetConditions(), Settles: txn.GetSettles(), Puts: txn.GetPuts(), Deletes: txn.GetDeletes(),
		Appends: txn.GetAppends(), Subscribes: txn.GetSubscribes(), Unsubscribes: txn.GetUnsubscribes(),
		Purges: txn.GetPurges(), Redrives: txn.GetRedrives(), Drops: txn.GetDrops(), Forgets: txn.GetForgets(),
		Cause: txn.GetCause(), Dedup: txn.GetDedup(),
	}
}

// cancel implements events.Inspector's Cancel.
func (l *leader) cancel(ctx context.Context, prefix, id string) (*eventspb.Stored, error) {
	if err := l.proposer.readBarrier(ctx); err != nil {
		return nil, err
	}
	found, err := l.store.Find(prefix, id)
	if err != nil {
		return nil, err
	}
	if found == nil {
		return nil, fmt.Errorf("message %q: %w", id, events.ErrNotFound)
	}
	if found.GetState() == eventspb.State_STATE_DEAD {
		return found, nil
	}
	if err := l.awaitHolders(ctx, found.GetQueue()); err != nil {
		return nil, err
	}
	err = l.leases.do(ctx, func() {
		l.leases.setState(found)
		if c := l.leases.queue(found.GetQueue()).leases[found.GetSeq()]; c != nil {
			c.cancelled = true
		}
	})
	if err != nil || found.GetState() == eventspb.State_STATE_LEASED {
		return found, unavailable(err)
	}
	purge := &eventspb.Purge{Queue: found.GetQueue(), Seqs: []uint64{found.GetSeq()}}
	results, err := l.commit(ctx, []*eventspb.Txn{{Purges: []*eventspb.Purge{purge}}})
	if err != nil {
		return nil, err
	}
	if results[0].GetOutcome().GetMoved() == 0 {
		// The message was leased or removed concurrently.
		return l.cancel(ctx, prefix, id)
	}
	return found, nil
}

// read returns records, waiting if there are none yet.
func (l *leader) read(ctx context.Context, req *eventspb.ReadRequest) (*eventspb.ReadResponse, error) {
	if err := l.beginRead(ctx, req.GetStream()); err != nil {
		return nil, err
	}
	from := max(req.GetFrom(), 1)
	if req.GetSinceUnixMs() > 0 {
		now := store.Moment{UnixMs: l.cfg.wall.Now().UnixMilli(), ClockMs: l.cfg.clock.Now().UnixMilli()}
		at, err := l.store.PositionAt(req.GetStream(), now.Since(req.GetSinceUnixMs()))
		if err != nil {
			return nil, err
		}
		from = max(from, at)
	}
	wait := time.NewTimer(min(time.Duration(req.GetWaitMs())*time.Millisecond, events.MaxWait))
	defer wait.Stop()
	for {
		notified := l.notifier.wait(req.GetStream())
		records, next, err := l.store.Records(req.GetStream(), from, max(int(req.GetMax()), 1), grantBytes)
		if err != nil || len(records) > 0 {
			return &eventspb.ReadResponse{Records: records, Next: next}, err
		}
		select {
		case <-notified:
		case <-wait.C:
			return &eventspb.ReadResponse{Next: next}, nil
		case <-l.leases.done:
			return nil, unavailable(errLeadershipLost)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// get returns an item, after waiting for its deletion if the request asks for that.
func (l *leader) get(ctx context.Context, req *eventspb.GetRequest) (*eventspb.Item, error) {
	if err := l.beginRead(ctx, req.GetKeyspace()); err != nil {
		return nil, err
	}
	if req.GetWaitMs() > 0 {
		name := req.GetKeyspace() + "/" + req.GetKey()
		deleted := l.deletions.wait(name)
		defer func() {
			select {
			case <-deleted:
			default:
				l.deletions.notify(name) // frees the entry; other waiters ask again
			}
		}()
		if item, err := l.store.Item(req.GetKeyspace(), req.GetKey()); item == nil || err != nil {
			return nil, err
		}
		select {
		case <-deleted:
		case <-time.After(min(time.Duration(req.GetWaitMs())*time.Millisecond, events.MaxWait)):
		case <-l.leases.done:
			return nil, errLeadershipLost
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return l.store.Item(req.GetKeyspace(), req.GetKey())
}

// inspect returns the store's statistics with lease counts added.
func (l *leader) inspect(ctx context.Context, prefix string) (*eventspb.InspectResponse, error) {
	if err := l.proposer.readBarrier(ctx); err != nil {
		return nil, err
	}
	res, err := l.store.Inspect(prefix, l.cfg.clock.Now().UnixMilli())
	if err != nil {
		return nil, err
	}
	for _, q := range res.GetQueues() {
		if err := l.awaitHolders(ctx, q.GetQueue()); err != nil {
			return nil, err
		}
	}
	err = l.leases.do(ctx, func() {
		for _, q := range res.GetQueues() {
			if state := l.leases.queues[q.GetQueue()]; state != nil {
				q.Leased = min(uint64(len(state.leases)), q.GetReady())
				q.Ready -= q.GetLeased()
				if q.GetReady() > 0 {
					q.Hold = state.describeHold(l.leases.now())
				}
			}
		}
	})
	return res, unavailable(err)
}

// browse returns stored messages with their lease state added.
func (l *leader) browse(ctx context.Context, req *eventspb.BrowseRequest) (*eventspb.BrowseResponse, error) {
	if err := l.beginRead(ctx, req.GetQueue()); err != nil {
		return nil, err
	}
	var leased []uint64
	if req.GetLeased() {
		var err error
		if leased, err = l.leasedFor(ctx, req); err != nil {
			return nil, unavailable(err)
		}
	}
	res, err := l.store.Browse(req, leased...)
	if err != nil {
		return nil, err
	}
	for _, s := range res.GetMessages() {
		if err := l.awaitHolders(ctx, s.GetQueue()); err != nil {
			return nil, err
		}
	}
	err = l.leases.do(ctx, func() {
		for _, s := range res.GetMessages() {
			l.leases.setState(s)
		}
	})
	if err != nil {
		return nil, unavailable(err)
	}
	if req.GetId() != "" && len(res.GetMessages()) == 1 && l.hasLeft(res.GetMessages()[0]) {
		return l.browse(ctx, req)
	}
	return res, nil
}

// hasLeft reports whether a message seems to wait only because it was settled after it was read, which has ended its lease.
func (l *leader) hasLeft(s *eventspb.Stored) bool {
	if s.GetState() != eventspb.State_STATE_READY {
		return false
	}
	_, live, err := l.store.FindLine(s.GetQueue(), s.GetSeq())
	return !live && err == nil
}

// setState fills in a message's state and lease holder, which the store does not track.
func (l *leaseManager) setState(s *eventspb.Stored) {
	if s.GetState() == eventspb.State_STATE_DEAD {
		return
	}
	s.State = eventspb.State_STATE_READY
	if left := s.GetDueMs() - l.now().UnixMilli(); left > 0 {
		s.State = eventspb.State_STATE_DELAYED
		if events.AwaitedGroup(s) == "" {
			s.NotBeforeUnixMs = l.wall.Now().UnixMilli() + left
		}
	}
	if c := l.find(&eventspb.Lease{Queue: s.GetQueue(), Seq: s.GetSeq()}); c != nil && !c.unheld {
		s.Node = c.node
		s.State = eventspb.State_STATE_LEASED
	}
}

// unavailable wraps errLeadershipLost in events.ErrUnavailable.
func unavailable(err error) error {
	if errors.Is(err, errLeadershipLost) {
		return fmt.Errorf("%w: %w", events.ErrUnavailable, err)
	}
	return err
}

// notifier wakes readers that are waiting for a stream's next record.
type notifier struct {
	mu      sync.Mutex
	waiters map[string]chan struct{}
}

func newNotifier() *notifier { return &notifier{waiters: make(map[string]chan struct{})} }

// wait returns a channel that the next notify closes. Call it before reading, or a
// concurrent append could be missed.
func (n *notifier) wait(stream string) <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.waiters[stream] == nil {
		n.waiters[stream] = make(chan struct{})
	}
	return n.waiters[stream]
}

func (n *notifier) notify(stream string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if ch := n.waiters[stream]; ch != nil {
		close(ch)
		delete(n.waiters, stream)
	}
}

// notifyAll wakes all readers. It is used after items expire, when the affected streams
// are unknown.
func (n *notifier) notifyAll() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, ch := range n.waiters {
		close(ch)
	}
	clear(n.waiters)
}
