package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/feature"
)

var txnBuffers = sync.Pool{New: func() any { return new([]byte) }}

// measure returns the size of a transaction, and the features that it uses, including those of its messages and
// values. It refuses one that cannot be encoded or is too large, which would fail the others of its batch.
func measure(txn *eventspb.Txn) (size int, features []string, _ error) {
	buffer := txnBuffers.Get().(*[]byte)
	defer txnBuffers.Put(buffer)
	data, err := proto.MarshalOptions{}.MarshalAppend((*buffer)[:0], txn)
	if err != nil {
		return 0, nil, fmt.Errorf("%w: %w", events.ErrInvalid, err)
	}
	if len(data) > events.MaxTxnBytes {
		return 0, nil, fmt.Errorf("%w: it is %d bytes; the limit is %d", events.ErrInvalid, len(data), events.MaxTxnBytes)
	}
	*buffer = data
	features, _ = feature.Scan(txn, data) // the leader refuses what is unknown or malformed
	features = append(features, txn.GetFeatures()...)
	for _, a := range txn.GetAppends() {
		used, _ := feature.Scan((*eventspb.Message)(nil), a.GetMessage())
		features = append(features, used...)
	}
	slices.Sort(features)
	return len(data), slices.Compact(features), nil
}

// admit keeps an entry out of the log unless every member could apply it. It fails the whole entry,
// which is why a client asks for its own transaction before that joins a batch.
func (r raftProposer) admit(ctx context.Context, entry []byte) error {
	err := r.requireFeatures(ctx, store.Features(entry))
	switch {
	case errors.Is(err, errdefs.ErrConflict):
		return errdefs.New(events.ErrInvalid, err.Error())
	case err != nil:
		return errdefs.New(events.ErrUnavailable, err.Error())
	}
	return nil
}

// bounds returns the bounds for the next entry. Changed ones wait until every member can read them.
func (r raftProposer) bounds(ctx context.Context) *eventspb.Bounds {
	own := store.Bounds()
	if own == nil {
		return nil
	}
	if err := r.requireFeatures(ctx, feature.Used(&eventspb.Txn{Bounds: own})); err != nil {
		return nil
	}
	return own
}

// refuseInvalid returns a refusal if a transaction must stay out of the log, and otherwise nil.
func refuseInvalid(txn *eventspb.Txn) *eventspb.TxnResult {
	err := store.Admit(txn)
	if err == nil {
		return nil
	}
	return &eventspb.TxnResult{Result: &eventspb.TxnResult_Refusal{
		Refusal: &eventspb.Refusal{Code: eventspb.RefusalCode_REFUSAL_CODE_INVALID, Message: err.Error()},
	}}
}

// dropUnusableWaits removes Settle.waited_ms unless the cluster can begin to use that field now. A settlement must
// not fail for it, or finished work would be repeated. The messages then only seem older than they are.
func (c *Client) dropUnusableWaits(ctx context.Context, txn *eventspb.Txn) {
	if !slices.ContainsFunc(txn.GetSettles(), func(s *eventspb.Settle) bool { return s.GetWaitedMs() != 0 }) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if c.finder.broker.cfg.RequireFeatures(ctx, feature.Used(&eventspb.Settle{WaitedMs: 1})) != nil {
		for _, s := range txn.GetSettles() {
			s.WaitedMs = 0
		}
	}
}
