package broker

import (
	"context"

	"github.com/covey-dev/covey/events/eventspb"
)

// proposer commits transactions, whatever makes them safe: Raft, or one disk.
type proposer interface {
	// propose applies each transaction by itself and returns their results, in order. It
	// returns when they are on disk and applied here. ErrOutcomeUnknown means that nobody
	// can tell; after any other error nothing was and will be changed. It is called by
	// several goroutines at once. Urgent ones pass a disk that is nearly full.
	propose(ctx context.Context, txns []*eventspb.Txn, urgent bool) ([]*eventspb.TxnResult, error)
	// current returns when what is read here reflects every write that was answered
	// before the call.
	current(ctx context.Context) error
}
