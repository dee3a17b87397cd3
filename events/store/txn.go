package store

import (
	"cmp"

	"github.com/covey-dev/covey/events/eventspb"
)

// entry applies each of an entry's transactions independently.
func (w *writeTxn) entry(e Entry) []*eventspb.TxnResult {
	results := make([]*eventspb.TxnResult, len(e.Txns))
	for i, txn := range e.Txns {
		w.state.ClockMs = max(w.state.GetClockMs(), txn.GetClockMs())
		w.wallMs = txn.GetTimeUnixMs()
		w.bounds = completeBounds(txn.GetBounds())
		if i == 0 {
			w.cause = nil // expiry has no caller
			w.out = &eventspb.Outcome{}
			w.expire()
			w.sweep()
			w.noteFinished()
		}
		// Check everything before writing, because a single Txn cannot be rolled back.
		if refusal := w.check(txn); refusal != nil {
			results[i] = &eventspb.TxnResult{Result: &eventspb.TxnResult_Refusal{Refusal: refusal}}
			continue
		}
		results[i] = &eventspb.TxnResult{Result: &eventspb.TxnResult_Outcome{Outcome: w.run(txn)}}
	}
	w.state.Applied = e.Index
	return results
}

// maxDurationMs caps lifetimes and delays at a century, so that deadlines cannot
// overflow.
const maxDurationMs = 100 * 365 * 24 * 60 * 60 * 1000

// after returns the replicated clock's reading in ms milliseconds, or 0 unless ms is
// positive.
func (w *writeTxn) after(ms int64) int64 {
	if ms <= 0 {
		return 0
	}
	return w.state.GetClockMs() + min(ms, maxDurationMs)
}

// run applies a transaction's operations in field order.
func (w *writeTxn) run(txn *eventspb.Txn) *eventspb.Outcome {
	if all := w.findDuplicateTxn(txn.GetDedup()); all != nil {
		return &eventspb.Outcome{Receipts: all}
	}
	out := &eventspb.Outcome{}
	w.out = out
	clear(w.arrived)
	w.cause = txn.GetCause()
	w.skip(txn.GetSkipTo())
	for i, s := range txn.GetSettles() {
		w.settle(s, w.settling[i])
	}
	if len(txn.GetPuts())+len(txn.GetDeletes()) > 0 {
		w.state.Revision++
		out.Revision = w.state.GetRevision()
	}
	for _, p := range txn.GetPuts() {
		w.putItem(p, nil)
	}
	for _, r := range txn.GetDeletes() {
		w.deleteItem(r)
	}
	for i, a := range txn.GetAppends() {
		if a.GetQueue() != "" {
			out.Receipts = append(out.Receipts, w.enqueue(a, w.envelopes[i]))
		} else {
			out.Receipts = append(out.Receipts, w.record(a.GetStream(), w.envelopes[i], a.GetMessage(), a.GetDedup()))
		}
	}
	for i, a := range txn.GetAppends() {
		w.markParent(a, out.GetReceipts()[i])
	}
	w.rememberTxn(txn.GetDedup(), out.GetReceipts())
	for _, s := range txn.GetSubscribes() {
		w.subscribe(s)
	}
	for _, u := range txn.GetUnsubscribes() {
		w.unsubscribe(u)
	}
	for _, p := range txn.GetPurges() {
		w.purge(p, out)
	}
	for _, r := range txn.GetRedrives() {
		w.redrive(r, out)
	}
	for _, drop := range txn.GetDrops() {
		w.dropQueue(drop.GetQueue())
		w.dropStream(drop.GetStream())
		w.dropKeyspace(drop.GetKeyspace())
		w.addTombstone(cmp.Or(drop.GetQueue(), drop.GetStream()))
	}
	for _, f := range txn.GetForgets() {
		w.forget(f)
	}
	for _, f := range txn.GetFeeds() {
		out.Moved += w.feed(f)
	}
	for _, t := range txn.GetTrims() {
		w.trim(t)
	}
	if ms := txn.GetFireUnixMs(); ms > 0 {
		out.Fired = w.fire(ms)
	}
	w.noteFinished()
	w.releaseHeld()
	return out
}
