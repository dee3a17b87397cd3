package store

import (
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// findDuplicate returns the receipt of an earlier append with the same dedup key, or
// nil. owner is the ID of the queue or stream.
func (d *writeTxn) repeated(owner uint64, dedup string) *eventspb.Receipt {
	if dedup == "" {
		return nil
	}
	k := &storepb.Known{}
	if !d.read(known, under(owner, dedup), k) {
		return nil
	}
	return &eventspb.Receipt{Seq: k.GetSeq(), Id: k.GetId(), Duplicate: true}
}

// remember stores a receipt for the dedup window if the append has a dedup key.
func (d *writeTxn) remember(owner uint64, dedup string, r *eventspb.Receipt) *eventspb.Receipt {
	if dedup != "" {
		d.know(under(owner, dedup), &storepb.Known{Seq: r.GetSeq(), Id: r.GetId()})
	}
	return r
}

func (d *writeTxn) know(key []byte, k *storepb.Known) {
	d.write(known, key, k)
	d.put(expiry, expiryKey(d.state.GetTimeUnixMs()+events.DedupWindow.Milliseconds(), expiresKnown, key), nothing)
}

// txnOwner is the owner ID for the dedup keys of whole transactions. No queue or stream
// has this ID.
const nobody = 0

// findDuplicateTxn returns the receipts of an earlier transaction with the same dedup
// key, or nil.
func (d *writeTxn) repeatedAll(dedup string) []*eventspb.Receipt {
	k := &storepb.Known{}
	if dedup == "" || !d.read(known, under(nobody, dedup), k) {
		return nil
	}
	for _, r := range k.GetReceipts() {
		r.Duplicate = true
	}
	return k.GetReceipts()
}

// rememberTxn stores a transaction's receipts for the dedup window.
func (d *writeTxn) rememberAll(dedup string, all []*eventspb.Receipt) {
	if dedup != "" {
		d.know(under(nobody, dedup), &storepb.Known{Receipts: all})
	}
}
