package store

import (
	"github.com/covey-dev/covey/events/eventspb"
)

// entry applies each of an entry's transactions independently.
func (d *writeTxn) entry(e Entry) []*eventspb.TxnResult {
	results := make([]*eventspb.TxnResult, len(e.Txns))
	for i, txn := range e.Txns {
		d.state.TimeUnixMs = max(d.state.GetTimeUnixMs(), txn.GetTimeUnixMs())
		if i == 0 {
			d.cause = nil // expiry has no caller
			d.expire()
			d.sweep()
		}
		// Check everything before writing, because a single Txn cannot be rolled back.
		if refusal := d.check(txn); refusal != nil {
			results[i] = &eventspb.TxnResult{Result: &eventspb.TxnResult_Refusal{Refusal: refusal}}
			continue
		}
		results[i] = &eventspb.TxnResult{Result: &eventspb.TxnResult_Outcome{Outcome: d.run(txn)}}
	}
	d.state.Applied = e.Index
	return results
}

// run applies a transaction's operations in field order.
func (d *writeTxn) run(txn *eventspb.Txn) *eventspb.Outcome {
	if all := d.findDuplicateTxn(txn.GetDedup()); all != nil {
		return &eventspb.Outcome{Receipts: all}
	}
	out := &eventspb.Outcome{}
	d.cause = txn.GetCause()
	for i, s := range txn.GetSettles() {
		d.settle(s, d.settling[i])
	}
	if len(txn.GetPuts())+len(txn.GetDeletes()) > 0 {
		d.state.Revision++
		out.Revision = d.state.GetRevision()
	}
	for _, p := range txn.GetPuts() {
		d.putItem(p)
	}
	for _, r := range txn.GetDeletes() {
		d.deleteItem(r)
	}
	for i, a := range txn.GetAppends() {
		if a.GetQueue() != "" {
			out.Receipts = append(out.Receipts, d.enqueue(a, d.envelopes[i]))
		} else {
			out.Receipts = append(out.Receipts, d.record(a.GetStream(), d.envelopes[i], a.GetMessage(), a.GetDedup()))
		}
	}
	d.rememberTxn(txn.GetDedup(), out.GetReceipts())
	for _, s := range txn.GetSubscribes() {
		d.subscribe(s)
	}
	for _, u := range txn.GetUnsubscribes() {
		d.unsubscribe(u)
	}
	for _, p := range txn.GetPurges() {
		out.Moved += d.purge(p)
	}
	for _, r := range txn.GetRedrives() {
		out.Moved += d.redrive(r)
	}
	for _, drop := range txn.GetDrops() {
		d.dropQueue(drop.GetQueue())
		d.dropStream(drop.GetStream())
		d.dropKeyspace(drop.GetKeyspace())
	}
	for _, f := range txn.GetFeeds() {
		out.Moved += d.feed(f)
	}
	for _, t := range txn.GetTrims() {
		d.trim(t)
	}
	return out
}
