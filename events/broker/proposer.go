package broker

import (
	"context"

	"github.com/covey-dev/covey/events/eventspb"
)

// proposer commits transactions durably, through Raft or to a single disk.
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
