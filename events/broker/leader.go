package broker

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/internal/clock"
)

// leaderConfig is what a leadership needs.
type leaderConfig struct {
	policy func(name string) events.Policy
	clock  clock.Clock
	log    zerolog.Logger
	counts *counts
	// journal is the file that notes what was handed out; see journal. Empty means none.
	journal string
	// term tells leaderships apart.
	term uint64
	// recover returns when everybody has said what he has at work, or nobody is waited for
	// any longer. It tells what it hears through the function.
	recover func(ctx context.Context, heard func(node string, held []*eventspb.Held))
}

// leader is one leadership: everything about events that only one node does. It knows
// nothing of Raft.
type leader struct {
	cfg      leaderConfig
	machine  *store.Store
	proposer proposer
	writer   *writer
	leases   *leases
	fanout   *fanout
	notifier *notifier
}

func newLeader(cfg leaderConfig, m *store.Store, p proposer) *leader {
	l := &leader{cfg: cfg, machine: m, proposer: p, writer: newWriter(p), notifier: newBells()}
	l.leases = newLeases(l)
	l.fanout = newFeeder(l)
	return l
}

// run leads until ctx ends. Calls are answered meanwhile, and with an error afterwards.
func (l *leader) run(ctx context.Context) {
	var tasks sync.WaitGroup
	l.leases.ctx = ctx
	tasks.Go(func() { l.leases.run(ctx) })
	tasks.Go(func() { l.fanout.run(ctx) })
	tasks.Go(func() { l.keepUp(ctx) })
	l.cfg.recover(ctx, func(node string, held []*eventspb.Held) {
		l.leases.post(func() {
			for _, h := range held {
				l.leases.adopt(node, h)
			}
		})
	})
	l.leases.post(l.leases.release)
	<-ctx.Done()
	l.writer.close()
	tasks.Wait()
}

// onApplied takes note of applied transactions, see leases.learn.
func (l *leader) onApplied(txns []*eventspb.Txn, results []*eventspb.TxnResult) {
	l.leases.post(func() { l.leases.onApplied(txns, results) })
	for i, txn := range txns {
		if results[i].GetOutcome() == nil {
			continue
		}
		for _, stream := range changedStreams(txn) {
			l.notifier.ring(stream)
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

// policiesChanged has the policies looked at again.
func (l *leader) policiesChanged() {
	l.leases.post(l.leases.refresh)
	l.fanout.notifyAll()
}

// commit applies transactions that nodes sent.
func (l *leader) commit(ctx context.Context, txns []*eventspb.Txn) ([]*eventspb.TxnResult, error) {
	own := make([]*eventspb.Txn, len(txns))
	for i, txn := range txns {
		own[i] = l.sanitize(txn)
		if len(txn.GetPurges()) > 0 {
			thaw, err := l.pauseDelivery(ctx, own[i])
			if err != nil {
				return nil, err
			}
			defer thaw()
		}
	}
	return l.writer.commit(ctx, own...)
}

// sanitize is a transaction with the leader's clock and without what only leaders may do.
// What it holds is shared, and not changed.
func (l *leader) sanitize(txn *eventspb.Txn) *eventspb.Txn {
	return &eventspb.Txn{
		Conditions: txn.GetConditions(), Settles: txn.GetSettles(), Puts: txn.GetPuts(), Deletes: txn.GetDeletes(),
		Appends: txn.GetAppends(), Subscribes: txn.GetSubscribes(), Unsubscribes: txn.GetUnsubscribes(),
		Purges: txn.GetPurges(), Redrives: txn.GetRedrives(), Drops: txn.GetDrops(), Cause: txn.GetCause(), Dedup: txn.GetDedup(),
		TimeUnixMs: l.cfg.clock.Now().UnixMilli(),
	}
}

// pauseDelivery keeps messages that a transaction purges from being handed out meanwhile, and
// leaves those out that are at work.
func (l *leader) pauseDelivery(ctx context.Context, txn *eventspb.Txn) (thaw func(), err error) {
	purges := make([]*eventspb.Purge, len(txn.GetPurges()))
	var frozen []*queueState
	thaw = func() {
		l.leases.post(func() {
			for _, q := range frozen {
				q.frozen--
				l.leases.activate(q)
			}
		})
	}
	err = l.leases.ask(ctx, func() {
		for i, p := range txn.GetPurges() {
			purges[i] = p
			if p.GetDead() {
				continue
			}
			q := l.leases.line(p.GetQueue())
			q.frozen++
			frozen = append(frozen, q)
			purges[i] = withoutLeased(p, q.claims)
		}
	})
	if err != nil {
		thaw() // what was asked for may still be done
		return nil, unavailable(err)
	}
	txn.Purges = purges
	return thaw, nil
}

// withoutLeased returns a purge without the messages that are at work.
func withoutLeased(p *eventspb.Purge, claims map[uint64]*messageLease) *eventspb.Purge {
	own := &eventspb.Purge{Queue: p.GetQueue()}
	if len(p.GetSeqs()) == 0 {
		for seq := range claims {
			own.Except = append(own.Except, seq)
		}
		return own
	}
	// Place 0 does not exist: without it, an empty list would mean all.
	own.Seqs = []uint64{0}
	for _, seq := range p.GetSeqs() {
		if claims[seq] == nil {
			own.Seqs = append(own.Seqs, seq)
		}
	}
	return own
}

// cancel ends a message by its id, in a queue whose name begins with the prefix.
func (l *leader) cancel(ctx context.Context, prefix, id string) (*eventspb.Stored, error) {
	if err := l.proposer.current(ctx); err != nil {
		return nil, err
	}
	found, err := l.machine.Find(prefix, id)
	if err != nil {
		return nil, err
	}
	if found == nil {
		return nil, fmt.Errorf("message %q: %w", id, events.ErrNotFound)
	}
	if found.GetState() == eventspb.State_STATE_DEAD {
		return found, nil
	}
	err = l.leases.ask(ctx, func() {
		l.leases.place(found)
		if c := l.leases.line(found.GetQueue()).claims[found.GetSeq()]; c != nil {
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
		// Handed out or gone in the meantime.
		return l.cancel(ctx, prefix, id)
	}
	return found, nil
}

// read returns records, waiting for some.
func (l *leader) read(ctx context.Context, req *eventspb.ReadRequest) (*eventspb.ReadResponse, error) {
	if err := l.proposer.current(ctx); err != nil {
		return nil, err
	}
	from := max(req.GetFrom(), 1)
	if req.GetSinceUnixMs() > 0 {
		at, err := l.machine.PositionAt(req.GetStream(), req.GetSinceUnixMs())
		if err != nil {
			return nil, err
		}
		from = max(from, at)
	}
	wait := time.NewTimer(min(time.Duration(req.GetWaitMs())*time.Millisecond, events.MaxWait))
	defer wait.Stop()
	for {
		rung := l.notifier.wait(req.GetStream())
		records, next, err := l.machine.Records(req.GetStream(), from, max(int(req.GetMax()), 1), grantBytes)
		if err != nil || len(records) > 0 {
			return &eventspb.ReadResponse{Records: records, Next: next}, err
		}
		select {
		case <-rung:
		case <-wait.C:
			return &eventspb.ReadResponse{Next: next}, nil
		case <-l.leases.done:
			return nil, unavailable(errEnded)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// inspect adds to what is stored how much is at work.
func (l *leader) inspect(ctx context.Context, prefix string) (*eventspb.InspectResponse, error) {
	if err := l.proposer.current(ctx); err != nil {
		return nil, err
	}
	res, err := l.machine.Inspect(prefix, l.cfg.clock.Now().UnixMilli())
	if err != nil {
		return nil, err
	}
	err = l.leases.ask(ctx, func() {
		for _, q := range res.GetQueues() {
			if line := l.leases.lines[q.GetQueue()]; line != nil {
				q.Leased = min(uint64(len(line.claims)), q.GetReady())
				q.Ready -= q.GetLeased()
			}
		}
	})
	return res, unavailable(err)
}

// browse adds to what is stored who has it.
func (l *leader) browse(ctx context.Context, req *eventspb.BrowseRequest) (*eventspb.BrowseResponse, error) {
	if err := l.proposer.current(ctx); err != nil {
		return nil, err
	}
	res, err := l.machine.Browse(req)
	if err != nil {
		return nil, err
	}
	err = l.leases.ask(ctx, func() {
		for _, s := range res.GetMessages() {
			l.leases.place(s)
		}
	})
	return res, unavailable(err)
}

// place says where a message is, which the state alone does not know.
func (l *leases) place(s *eventspb.Stored) {
	if s.GetState() == eventspb.State_STATE_DEAD {
		return
	}
	s.State = eventspb.State_STATE_READY
	if s.GetNotBeforeUnixMs() > l.now().UnixMilli() {
		s.State = eventspb.State_STATE_DELAYED
	}
	if q := l.lines[s.GetQueue()]; q != nil && q.claims[s.GetSeq()] != nil {
		s.State, s.Node = eventspb.State_STATE_LEASED, q.claims[s.GetSeq()].node
	}
}

// unavailable turns the end of the leadership into an error for others.
func unavailable(err error) error {
	if errors.Is(err, errEnded) {
		return fmt.Errorf("%w: %w", events.ErrUnavailable, err)
	}
	return err
}
