package broker

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
)

// proposer commits transactions durably.
type proposer interface {
	// propose applies each transaction independently. It returns the results, in order,
	// once they are durable and applied locally. Any error other than ErrOutcomeUnknown
	// guarantees that nothing changes. Urgent proposals are accepted even if the disk
	// is nearly full. It is called concurrently.
	propose(ctx context.Context, txns []*eventspb.Txn, urgent bool) ([]*eventspb.TxnResult, error)
	// readBarrier waits until local reads reflect every write acknowledged before the
	// call.
	readBarrier(ctx context.Context) error
}

const (
	// proposeTimeout limits a small batch. Without a quorum, a proposal fails much sooner.
	proposeTimeout = 15 * time.Second
	// slowestCommit is the rate, in bytes per second, that a batch's timeout allows for. Neither gRPC nor Raft shows
	// a request's progress. A leader that has died is noticed much sooner, by its successor.
	slowestCommit = 1 << 10
)

// batchTimeout limits a batch of size bytes, both on its way to the leader and from there to the followers.
func batchTimeout(size int) time.Duration {
	return proposeTimeout + time.Duration(size/slowestCommit)*time.Second
}

// writer batches transactions before proposing them.
type writer struct {
	// Settlements and appends are batched separately. Otherwise producers could keep
	// consumers from ever catching up.
	settled, appended *batchProposer
}

func newWriter(p proposer) *writer {
	return &writer{settled: newBatchProposer(p, true), appended: newBatchProposer(p, false)}
}

// close rejects new transactions and waits for pending ones.
func (w *writer) close() {
	w.settled.close()
	w.appended.close()
}

// commit applies each transaction independently. An error applies to all of them. The
// caller must not modify txns afterwards.
func (w *writer) commit(ctx context.Context, txns ...*eventspb.Txn) ([]*eventspb.TxnResult, error) {
	if len(txns) == 0 {
		return nil, nil
	}
	l := w.appended
	if freesSpace(txns) {
		l = w.settled
	}
	return l.commit(ctx, txns)
}

// freesSpace reports whether txns are expected to free more space than they use. Such
// transactions bypass producers and the low-disk check.
func freesSpace(txns []*eventspb.Txn) bool {
	for _, t := range txns {
		addsMessages := len(t.GetAppends()) > 0 && len(t.GetSettles()) == 0
		addsItems := len(t.GetPuts())-lastLines(t) > len(t.GetSettles())
		if (addsMessages || addsItems) && !replacesBookkeeping(t) {
			return false
		}
	}
	return true
}

// lastLines counts the items with log lines that accompany a transaction's dead letters, at most one for each settlement.
func lastLines(t *eventspb.Txn) (n int) {
	for _, p := range t.GetPuts() {
		if strings.HasPrefix(p.GetKeyspace(), string(events.KindLog)+"/") {
			n++
		}
	}
	return min(n, len(t.GetSettles()))
}

// replacesBookkeeping reports whether a transaction deletes items and adds only auxiliary ones. A typed
// table applies a new definition this way. That must work in a full store, because it may drop an index.
func replacesBookkeeping(t *eventspb.Txn) bool {
	addsData := slices.ContainsFunc(t.GetPuts(), func(p *eventspb.Put) bool { return !p.GetAuxiliary() })
	return len(t.GetDeletes()) > 0 && len(t.GetAppends()) == 0 && !addsData
}

// batchProposer batches calls to a proposer. It never splits a call across batches.
// Otherwise a leader change could apply only part of it, and the caller would not know
// what to retry.
type batchProposer struct {
	proposer proposer
	urgent   bool
	ctx      context.Context
	cancel   context.CancelFunc
	calls    batcher[*call]
}

// call is one commit request. Its results are valid once done is closed.
type call struct {
	txns    []*eventspb.Txn
	bytes   int
	results []*eventspb.TxnResult
	err     error
	done    chan struct{}
}

func newBatchProposer(p proposer, urgent bool) *batchProposer {
	ctx, cancel := context.WithCancel(context.Background())
	l := &batchProposer{proposer: p, urgent: urgent, ctx: ctx, cancel: cancel}
	l.calls.flush = l.flush
	return l
}

// close waits for accepted calls instead of cancelling them. They finish quickly once
// leadership is lost, and fewer outcomes are left unknown.
func (p *batchProposer) close() {
	p.calls.close()
	p.calls.wg.Wait()
	p.cancel()
}

// commit enqueues txns as a unit and waits until they complete or ctx is done.
func (p *batchProposer) commit(ctx context.Context, txns []*eventspb.Txn) ([]*eventspb.TxnResult, error) {
	size := 0
	for _, txn := range txns {
		n := proto.Size(txn)
		if n > events.MaxTxnBytes {
			return nil, fmt.Errorf("%w: it is %d bytes; the limit is %d", events.ErrInvalid, n, events.MaxTxnBytes)
		}
		size += n
	}
	c := &call{txns: txns, bytes: size, done: make(chan struct{})}
	if err := p.calls.add(sized[*call]{c, size}); err != nil {
		return nil, err
	}
	select {
	case <-c.done:
		return c.results, c.err
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", errdefs.ErrOutcomeUnknown, ctx.Err())
	}
}

// flush proposes a batch and distributes the results.
func (p *batchProposer) flush(batch []*call) {
	var txns []*eventspb.Txn
	size := 0
	for _, c := range batch {
		txns = append(txns, c.txns...)
		size += c.bytes
	}
	ctx, cancel := context.WithTimeout(p.ctx, batchTimeout(size))
	defer cancel()
	results, err := p.proposer.propose(ctx, txns, p.urgent)
	for _, c := range batch {
		c.err = err
		if err == nil {
			c.results = results[:len(c.txns)]
			results = results[len(c.txns):]
		}
		close(c.done)
	}
}
