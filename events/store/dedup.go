package store

import (
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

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
