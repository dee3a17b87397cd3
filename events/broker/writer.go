package broker

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

const (
	// txnBytes is the largest transaction.
	txnBytes = 448 << 10
	// proposeTimeout bounds one batch: without a majority it fails long before.
	proposeTimeout = 15 * time.Second
)

// writer gathers transactions into batches before they are proposed.
type writer struct {
	// settled ends messages, appended brings new ones. They do not wait for each other,
	// or producers could keep consumers from ever catching up.
	settled, appended *batchProposer
}

func newWriter(p proposer) *writer {
	return &writer{settled: newLane(p, true), appended: newLane(p, false)}
}

// close refuses new transactions and returns when those on their way are answered.
func (w *writer) close() {
	w.settled.close()
	w.appended.close()
}

// commit applies each transaction by itself. An error concerns all of them. The
// transactions must not be changed afterwards.
func (w *writer) commit(ctx context.Context, txns ...*eventspb.Txn) ([]*eventspb.TxnResult, error) {
	if len(txns) == 0 {
		return nil, nil
	}
	l := w.appended
	if relieves(txns) {
		l = w.settled
	}
	return l.commit(ctx, txns)
}

// relieves reports whether transactions make more room than they take: they may pass
// producers, and a disk that is nearly full.
func relieves(txns []*eventspb.Txn) bool {
	for _, t := range txns {
		if len(t.GetAppends()) > 0 && len(t.GetSettles()) == 0 || len(t.GetPuts()) > len(t.GetSettles()) {
			return false
		}
	}
	return true
}

// batchProposer is one line of transactions before the proposer. What came in one call is proposed
// together: half of it could be applied, and the other half refused by a leadership that ends,
// and whoever sent it would not know what to send again.
type batchProposer struct {
	proposer proposer
	urgent   bool
	ctx      context.Context
	cancel   context.CancelFunc
	calls    batcher[*call]
}

// call is one commit. The results are there when done is closed.
type call struct {
	txns    []*eventspb.Txn
	results []*eventspb.TxnResult
	err     error
	done    chan struct{}
}

func newLane(p proposer, urgent bool) *batchProposer {
	ctx, cancel := context.WithCancel(context.Background())
	l := &batchProposer{proposer: p, urgent: urgent, ctx: ctx, cancel: cancel}
	l.calls.carry = l.carry
	return l
}

// close lets what was taken be answered: after the end of a leadership that is quick, and
// more is certain than if nobody waited.
func (l *batchProposer) close() {
	l.calls.close()
	l.calls.wg.Wait()
	l.cancel()
}

// commit takes all transactions or none, and waits for the results or for the end of ctx.
func (l *batchProposer) commit(ctx context.Context, txns []*eventspb.Txn) ([]*eventspb.TxnResult, error) {
	size := 0
	for _, txn := range txns {
		n := proto.Size(txn)
		if n > txnBytes {
			return nil, fmt.Errorf("%w: it has %d bytes, at most %d", events.ErrInvalid, n, txnBytes)
		}
		size += n
	}
	c := &call{txns: txns, done: make(chan struct{})}
	if err := l.calls.add(sized[*call]{c, size}); err != nil {
		return nil, err
	}
	select {
	case <-c.done:
		return c.results, c.err
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", events.ErrOutcomeUnknown, ctx.Err())
	}
}

// carry proposes a batch and hands the results out.
func (l *batchProposer) carry(batch []*call) {
	var txns []*eventspb.Txn
	for _, c := range batch {
		txns = append(txns, c.txns...)
	}
	ctx, cancel := context.WithTimeout(l.ctx, proposeTimeout)
	defer cancel()
	results, err := l.proposer.propose(ctx, txns, l.urgent)
	for _, c := range batch {
		if c.err = err; err == nil {
			c.results, results = results[:len(c.txns)], results[len(c.txns):]
		}
		close(c.done)
	}
}
