package broker

import (
	"context"
	"fmt"
	"sync"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/internal/errdefs"
)

// diskProposer commits to a single file. It encodes and decodes each entry, as the Raft
// log would.
type diskProposer struct {
	store     *store.Store
	onApplied func([]*eventspb.Txn, []*eventspb.TxnResult)
	lazy      bool       // the store syncs when it chooses, as below Raft
	mu        sync.Mutex // one entry at a time, in order
}

func (d *diskProposer) propose(_ context.Context, txns []*eventspb.Txn, _ bool) ([]*eventspb.TxnResult, error) {
	store.Stamp(txns, store.Bounds())
	data, err := store.Encode(txns)
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	entry, err := store.Decode(d.store.Applied()+1, data)
	if err != nil {
		return nil, err
	}
	results, err := d.store.Apply([]store.Entry{entry})
	if err != nil {
		return nil, err
	}
	if !d.lazy {
		if err := d.store.Sync(); err != nil {
			return nil, fmt.Errorf("%w: %w", errdefs.ErrOutcomeUnknown, err)
		}
	}
	d.onApplied(entry.Txns, results[0])
	return results[0], nil
}

func (d *diskProposer) readBarrier(context.Context) error { return nil }
