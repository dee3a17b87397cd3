package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/internal/errdefs"
)

// commitClient sends batches of transactions to the leader. It retries while callers
// are waiting, and distinguishes definite failures from unknown outcomes.
type commitClient struct {
	finder  *finder
	ctx     context.Context
	cancel  context.CancelFunc
	pending batcher[*pendingCommit]
	mu      sync.Mutex // guards the fields of each pendingCommit
}

// pendingCommit is a transaction awaiting its result. commitClient.mu guards its fields
// until done is closed.
type pendingCommit struct {
	txn   *eventspb.Txn
	bytes int
	// sent means that an attempt is in flight. maybeApplied means that an earlier
	// attempt may have succeeded.
	sent, maybeApplied bool
	// abandoned means that the caller has stopped waiting.
	abandoned bool
	result    *eventspb.TxnResult
	err       error
	done      chan struct{}
}

func newCommitClient(f *finder) *commitClient {
	ctx, cancel := context.WithCancel(context.Background())
	o := &commitClient{finder: f, ctx: ctx, cancel: cancel}
	o.pending.flush = o.flush
	return o
}

// close cancels all requests.
func (c *commitClient) close() {
	c.pending.close()
	c.cancel()
	c.pending.wg.Wait()
}

// send commits a transaction of the given size, and returns its outcome.
func (c *commitClient) send(ctx context.Context, txn *eventspb.Txn, size int) (*eventspb.Outcome, error) {
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("%w: %w", events.ErrUnavailable, err)
	}
	ctx, cancel := c.finder.broker.group.WhileLed(ctx)
	defer cancel()
	l := &pendingCommit{txn: txn, bytes: size, done: make(chan struct{})}
	if err := c.pending.add(sized[*pendingCommit]{l, size}); err != nil {
		return nil, err
	}
	select {
	case <-l.done:
	case <-ctx.Done():
		if err := c.abandon(ctx, l); err != nil {
			return nil, err
		}
	}
	switch r := l.result.GetResult().(type) {
	case *eventspb.TxnResult_Outcome:
		if l.maybeApplied {
			claimOwn(txn, r.Outcome)
		}
		return r.Outcome, nil
	case *eventspb.TxnResult_Refusal:
		if l.maybeApplied {
			// The refusal may be caused by an earlier attempt that succeeded.
			return nil, fmt.Errorf("%w: %w", errdefs.ErrOutcomeUnknown, refusal(r.Refusal))
		}
		return nil, refusal(r.Refusal)
	default:
		return nil, l.err
	}
}

// claimOwn corrects the outcome of a repeated attempt: a message is no duplicate of what an earlier attempt has stored for it.
func claimOwn(txn *eventspb.Txn, out *eventspb.Outcome) {
	receipts := out.GetReceipts()
	for i, a := range txn.GetAppends()[:min(len(receipts), len(txn.GetAppends()))] {
		var m eventspb.Message
		if proto.Unmarshal(a.GetMessage(), &m) == nil && m.GetId() == receipts[i].GetId() {
			receipts[i].Duplicate = false
		}
	}
}

// abandon withdraws a commit and returns an error that reflects whether it was sent. It
// returns nil if the result has just arrived.
func (c *commitClient) abandon(ctx context.Context, l *pendingCommit) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	select {
	case <-l.done:
		return nil
	default:
	}
	l.abandoned = true
	if l.sent || l.maybeApplied {
		return fmt.Errorf("%w: %w", errdefs.ErrOutcomeUnknown, context.Cause(ctx))
	}
	return fmt.Errorf("%w: %w", events.ErrUnavailable, context.Cause(ctx))
}

// flush sends a batch until every commit has completed or been abandoned.
func (c *commitClient) flush(batch []*pendingCommit) {
	gaveUp, err := c.finder.atLeader(c.ctx, false, func(ctx context.Context, node string) (retry bool, err error) {
		batch, err = c.try(ctx, node, batch)
		if err != nil {
			batch = c.handleError(batch, err)
		}
		return len(batch) > 0, err
	})
	if gaveUp {
		c.fail(batch, fmt.Errorf("%w: %w", events.ErrUnavailable, err))
	}
}

// try sends a batch once. After an error, it returns the commits that have no result.
func (c *commitClient) try(ctx context.Context, node string, batch []*pendingCommit) ([]*pendingCommit, error) {
	client, err := c.finder.connect(ctx, node)
	if err != nil {
		return batch, err
	}
	txns, batch := c.markSent(batch)
	if len(batch) == 0 {
		return nil, context.Canceled
	}
	size := 0
	for _, l := range batch {
		size += l.bytes
	}
	ctx, cancel := context.WithTimeout(ctx, batchTimeout(size))
	defer cancel()
	res, status := client.Commit(ctx, &eventspb.CommitRequest{Txns: txns})
	err = errorCodec().FromStatus(status)
	replaced := errors.Is(context.Cause(ctx), raftgroup.ErrNotLeader)
	switch {
	case replaced && responseLost(status) && !errors.Is(err, events.ErrUnavailable):
		return batch, errors.New("the leader stopped responding, and another node has taken over")
	case err != nil:
		return batch, err
	case len(res.GetResults()) != len(batch):
		return batch, fmt.Errorf("the leader returned %d results for %d transactions", len(res.GetResults()), len(batch))
	}
	c.deliver(batch, res.GetResults())
	return nil, nil
}

// markSent marks commits as sent and drops the abandoned ones.
func (c *commitClient) markSent(batch []*pendingCommit) (txns []*eventspb.Txn, sent []*pendingCommit) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range batch {
		if l.abandoned {
			continue
		}
		l.sent = true
		txns = append(txns, l.txn)
		sent = append(sent, l)
	}
	return txns, sent
}

func (c *commitClient) deliver(batch []*pendingCommit, results []*eventspb.TxnResult) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, l := range batch {
		l.result = results[i]
		close(l.done)
	}
}

// handleError fails the commits for which err is final and returns those to retry.
func (c *commitClient) handleError(batch []*pendingCommit, err error) (again []*pendingCommit) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range batch {
		switch {
		case l.abandoned:
			continue
		case errors.Is(err, events.ErrUnavailable):
			// Nothing was applied, because the request did not reach the leader.
			l.sent = false
			again = append(again, l)
			continue
		case errors.Is(err, errdefs.ErrOverloaded), errors.Is(err, errdefs.ErrDiskFull), errors.Is(err, events.ErrInvalid):
			l.err = err
			if l.maybeApplied {
				l.err = fmt.Errorf("%w: %w", errdefs.ErrOutcomeUnknown, err)
			}
		case idempotent(l.txn):
			l.sent = false
			l.maybeApplied = true
			again = append(again, l)
			continue
		case errors.Is(err, errdefs.ErrOutcomeUnknown):
			l.err = err
		default:
			l.err = fmt.Errorf("%w: %w", errdefs.ErrOutcomeUnknown, err)
		}
		close(l.done)
	}
	return again
}

// fail completes commits with an error after the client has closed.
func (c *commitClient) fail(batch []*pendingCommit, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range batch {
		l.err = err
		if l.maybeApplied {
			l.err = fmt.Errorf("%w: %w", errdefs.ErrOutcomeUnknown, err)
		}
		close(l.done)
	}
}

// idempotent reports whether a transaction is safe to retry after an unknown outcome.
// It is if it consumes a lease, which succeeds only once, or if it only appends with
// dedup keys.
func idempotent(txn *eventspb.Txn) bool {
	for _, s := range txn.GetSettles() {
		if s.GetVerdict() != eventspb.Verdict_VERDICT_RELEASE {
			return true
		}
	}
	if !store.OnlyAppends(txn) {
		return false
	}
	lacksDedup := func(a *eventspb.Append) bool { return a.GetDedup() == "" }
	return txn.GetDedup() != "" || !slices.ContainsFunc(txn.GetAppends(), lacksDedup)
}
