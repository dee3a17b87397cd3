package store

import (
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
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

// findDuplicate returns the receipt of an earlier append with the same dedup key, or
// nil. owner is the ID of the queue or stream.
func (d *writeTxn) findDuplicate(owner uint64, dedup string) *eventspb.Receipt {
	if dedup == "" {
		return nil
	}
	k := &storepb.DedupEntry{}
	if !d.read(dedups, scopedKey(owner, dedup), k) {
		return nil
	}
	return &eventspb.Receipt{Seq: k.GetSeq(), Id: k.GetId(), Duplicate: true}
}

// remember stores a receipt for the dedup window if the append has a dedup key.
func (d *writeTxn) remember(owner uint64, dedup string, r *eventspb.Receipt) *eventspb.Receipt {
	if dedup != "" {
		d.putDedup(scopedKey(owner, dedup), &storepb.DedupEntry{Seq: r.GetSeq(), Id: r.GetId()})
	}
	return r
}

func (d *writeTxn) putDedup(key []byte, k *storepb.DedupEntry) {
	d.write(dedups, key, k)
	d.put(expiry, expiryKey(d.state.GetTimeUnixMs()+events.DedupWindow.Milliseconds(), expiresDedup, key), emptyValue)
}

// txnOwner is the owner ID for the dedup keys of whole transactions. No queue or stream
// has this ID.
const txnOwner = 0

// findDuplicateTxn returns the receipts of an earlier transaction with the same dedup
// key, or nil.
func (d *writeTxn) findDuplicateTxn(dedup string) []*eventspb.Receipt {
	k := &storepb.DedupEntry{}
	if dedup == "" || !d.read(dedups, scopedKey(txnOwner, dedup), k) {
		return nil
	}
	for _, r := range k.GetReceipts() {
		r.Duplicate = true
	}
	return k.GetReceipts()
}

// rememberTxn stores a transaction's receipts for the dedup window.
func (d *writeTxn) rememberTxn(dedup string, all []*eventspb.Receipt) {
	if dedup != "" {
		d.putDedup(scopedKey(txnOwner, dedup), &storepb.DedupEntry{Receipts: all})
	}
}
