package store

import (
	"cmp"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// bounds is the complete form of eventspb.Bounds.
type bounds struct {
	dedupMs, groupMs int64
	sweep, bulk      int
}

// completeBounds fills in the absent fields of a transaction's bounds. These numbers are part of the
// log's format, and never change.
func completeBounds(given *eventspb.Bounds) bounds {
	return bounds{
		dedupMs: cmp.Or(given.GetDedupMs(), 600_000),
		groupMs: cmp.Or(given.GetGroupMs(), 86_400_000),
		sweep:   int(cmp.Or(given.GetSweep(), 1000)),
		bulk:    int(cmp.Or(given.GetBulk(), 10_000)),
	}
}

// Bounds returns this build's bounds, or nil if their absence means the same. Any of them may change
// to another positive value: they reach Apply only in the transactions that this build proposes.
func Bounds() *eventspb.Bounds {
	own := &eventspb.Bounds{DedupMs: events.DedupWindow.Milliseconds(), Sweep: maxSweep, Bulk: maxBulk, GroupMs: groupRetentionMs}
	if completeBounds(own) == completeBounds(nil) {
		return nil
	}
	return own
}

// Stamp prepares transactions for the log, so that replicas apply them with the given bounds.
// Each must have passed Admit, or be the leader's own.
func Stamp(txns []*eventspb.Txn, b *eventspb.Bounds) {
	for _, txn := range txns {
		txn.Features = nil
		txn.Bounds = b
	}
}
