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

// adaptToCluster sets Replace.supersede. While the cluster has nodes of 0.3, it instead clears Append.uncounted, which they lack too.
func (c *Client) adaptToCluster(ctx context.Context, txn *eventspb.Txn) error {
	if !replaces(txn) && !slices.ContainsFunc(txn.GetAppends(), (*eventspb.Append).GetUncounted) {
		return nil
	}
	err := c.finder.broker.cfg.RequireFeatures(ctx, feature.Used(&eventspb.Append{Uncounted: true, Replace: &eventspb.Replace{Supersede: true}}))
	if err != nil && !errors.Is(err, errdefs.ErrConflict) {
		return err
	}
	for _, a := range txn.GetAppends() {
		a.Uncounted = a.GetUncounted() && err == nil
		if a.GetReplace() != nil {
			a.Replace.Supersede = err == nil
		}
	}
	return nil
}

// adaptSettles clears Settle.postponed unless the cluster confirms that all nodes know it. A run that goes uncounted
// is better than a settlement that fails, or that waits for the control group until its lease expires.
func (c *Client) adaptSettles(ctx context.Context, settles []*eventspb.Settle) {
	if !slices.ContainsFunc(settles, (*eventspb.Settle).GetPostponed) {
		return
	}
	const patience = 2 * time.Second
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if c.finder.broker.cfg.RequireFeatures(ctx, feature.Used(&eventspb.Settle{Postponed: true})) == nil {
		return
	}
	for _, s := range settles {
		s.Postponed = false
	}
}
