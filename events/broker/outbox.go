package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
)

// commitClient sends transactions to the leader, many in one request. It looks for the leader as
// long as callers wait, and tells them apart from those whose answer was lost.
type commitClient struct {
	finder  *finder
	ctx     context.Context
	cancel  context.CancelFunc
	letters batcher[*pendingCommit]
	mu      sync.Mutex // guards what letters say
}

// pendingCommit is one transaction on its way. Its fields belong to the outbox's mutex until
// done is closed.
type pendingCommit struct {
	txn *eventspb.Txn
	// sent says that the leader may have it now, unsure that one may have had it before.
	sent, unsure bool
	// left says that nobody waits any more.
	left   bool
	result *eventspb.TxnResult
	err    error
	done   chan struct{}
}

func newOutbox(f *finder) *commitClient {
	ctx, cancel := context.WithCancel(context.Background())
	o := &commitClient{finder: f, ctx: ctx, cancel: cancel}
	o.letters.carry = o.carry
	return o
}

// close ends all requests.
func (o *commitClient) close() {
	o.letters.close()
	o.cancel()
	o.letters.wg.Wait()
}

// send commits a transaction and returns its outcome.
func (o *commitClient) send(ctx context.Context, txn *eventspb.Txn) (*eventspb.Outcome, error) {
	// A text that is not UTF-8 would otherwise keep all from going that travel with it.
	data, err := proto.Marshal(txn)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", events.ErrInvalid, err)
	}
	if len(data) > txnBytes {
		return nil, fmt.Errorf("%w: it has %d bytes, at most %d", events.ErrInvalid, len(data), txnBytes)
	}
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("%w: %w", events.ErrUnavailable, err)
	}
	l := &pendingCommit{txn: txn, done: make(chan struct{})}
	if err := o.letters.add(sized[*pendingCommit]{l, len(data)}); err != nil {
		return nil, err
	}
	select {
	case <-l.done:
	case <-ctx.Done():
		if err := o.leave(ctx, l); err != nil {
			return nil, err
		}
	}
	switch r := l.result.GetResult().(type) {
	case *eventspb.TxnResult_Outcome:
		return r.Outcome, nil
	case *eventspb.TxnResult_Refusal:
		if l.unsure {
			// It may be refused because the first attempt got through.
			return nil, fmt.Errorf("%w: %w", events.ErrOutcomeUnknown, refusal(r.Refusal))
		}
		return nil, refusal(r.Refusal)
	default:
		return nil, l.err
	}
}

// leave withdraws a letter. The error says whether it was sent; nil means that the
// answer has just come.
func (o *commitClient) leave(ctx context.Context, l *pendingCommit) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	select {
	case <-l.done:
		return nil
	default:
	}
	l.left = true
	if l.sent || l.unsure {
		return fmt.Errorf("%w: %w", events.ErrOutcomeUnknown, ctx.Err())
	}
	return fmt.Errorf("%w: %w", events.ErrUnavailable, ctx.Err())
}

// carry sends a batch until it is answered, or nobody waits for it.
func (o *commitClient) carry(batch []*pendingCommit) {
	for s := o.finder.search(); len(batch) > 0; {
		batch = o.try(s, batch)
	}
}

// try sends letters once and returns those that have to be sent again.
func (o *commitClient) try(s *search, batch []*pendingCommit) []*pendingCommit {
	client, err := s.next(o.ctx)
	if err == nil {
		txns, sent := o.seal(batch)
		if batch = sent; len(batch) == 0 {
			return nil
		}
		ctx, cancel := context.WithTimeout(o.ctx, proposeTimeout)
		res, cerr := client.Commit(ctx, &eventspb.CommitRequest{Txns: txns})
		cancel()
		if cerr == nil && len(res.GetResults()) == len(batch) {
			s.found()
			o.deliver(batch, res.GetResults())
			return nil
		}
		if err = fromStatus(cerr); err == nil {
			err = fmt.Errorf("the leader answered %d of %d transactions", len(res.GetResults()), len(batch))
		}
	}
	again := o.judge(batch, err)
	if len(again) > 0 && !s.missed(o.ctx, err) {
		o.fail(again, fmt.Errorf("%w: %w", events.ErrUnavailable, err))
		return nil
	}
	return again
}

// seal marks letters as sent and drops those that nobody waits for.
func (o *commitClient) seal(batch []*pendingCommit) (txns []*eventspb.Txn, sent []*pendingCommit) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, l := range batch {
		if l.left {
			continue
		}
		l.sent = true
		txns, sent = append(txns, l.txn), append(sent, l)
	}
	return txns, sent
}

func (o *commitClient) deliver(batch []*pendingCommit, results []*eventspb.TxnResult) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for i, l := range batch {
		l.result = results[i]
		close(l.done)
	}
}

// judge ends the letters that an error is the last word on, and returns the others.
func (o *commitClient) judge(batch []*pendingCommit, err error) (again []*pendingCommit) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, l := range batch {
		switch {
		case l.left:
			continue
		case errors.Is(err, events.ErrUnavailable):
			// Nothing was done: another leads, or none was reached.
			l.sent = false
			again = append(again, l)
			continue
		case errors.Is(err, events.ErrOverloaded), errors.Is(err, events.ErrDiskFull), errors.Is(err, events.ErrInvalid):
			if l.err = err; l.unsure {
				l.err = fmt.Errorf("%w: %w", events.ErrOutcomeUnknown, err)
			}
		case repeatable(l.txn):
			l.sent, l.unsure = false, true
			again = append(again, l)
			continue
		case errors.Is(err, events.ErrOutcomeUnknown):
			l.err = err
		default:
			l.err = fmt.Errorf("%w: %w", events.ErrOutcomeUnknown, err)
		}
		close(l.done)
	}
	return again
}

// fail ends letters whose outbox is closed.
func (o *commitClient) fail(batch []*pendingCommit, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, l := range batch {
		if l.err = err; l.unsure {
			l.err = fmt.Errorf("%w: %w", events.ErrOutcomeUnknown, err)
		}
		close(l.done)
	}
}

// repeatable reports whether a transaction that may have been applied can be sent again
// without doing anything twice: because it ends a claim, which works once, or because
// it only adds what is known by its Dedup.
func repeatable(txn *eventspb.Txn) bool {
	for _, s := range txn.GetSettles() {
		if s.GetVerdict() != eventspb.Verdict_VERDICT_RELEASE {
			return true
		}
	}
	return store.OnlyAppends(txn) && (txn.GetDedup() != "" ||
		!slices.ContainsFunc(txn.GetAppends(), func(a *eventspb.Append) bool { return a.GetDedup() == "" }))
}
