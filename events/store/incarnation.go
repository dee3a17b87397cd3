package store

import (
	"math"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// tombstoneOwner is the owner ID under which the dedups bucket remembers dropped incarnations.
const tombstoneOwner = math.MaxUint64

// RefuseDeleted returns a refusal if a transaction would change the data of a name for which deleted
// is true, and otherwise nil. Drops and settlements may still name it.
func RefuseDeleted(txn *eventspb.Txn, deleted func(name string) bool) (refusal *eventspb.Refusal) {
	var checked string // most operations of a transaction have the same name
	check := func(name string) {
		if name != checked && deleted(name) {
			refusal = &eventspb.Refusal{Code: eventspb.RefusalCode_REFUSAL_CODE_DELETED, Message: events.Plain(name)}
		}
		checked = name
	}
	for _, p := range txn.GetPuts() {
		check(p.GetKeyspace())
	}
	for _, d := range txn.GetDeletes() {
		check(d.GetKeyspace())
	}
	for _, a := range txn.GetAppends() {
		check(a.GetQueue() + a.GetStream())
	}
	for _, s := range txn.GetSubscribes() {
		check(s.GetStream())
		check(s.GetQueue())
	}
	for _, p := range txn.GetPurges() {
		check(p.GetQueue())
	}
	for _, r := range txn.GetRedrives() {
		check(r.GetQueue())
	}
	return refusal
}

// addTombstone refuses further writes to a dropped incarnation for the dedup window. The leader refuses
// them too, but its view of the definitions may lag behind the drop.
func (w *writeTxn) addTombstone(name string) {
	if events.Incarnation(name) != 0 {
		w.putDedup(scopedKey(tombstoneOwner, name), &storepb.DedupEntry{Seq: events.Incarnation(name)})
	}
}

func (w *writeTxn) hasTombstone(name string) bool {
	if events.Incarnation(name) == 0 || w.findStream(name) != nil || w.findQueue(name) != nil {
		return false
	}
	return w.has(dedups, scopedKey(tombstoneOwner, name))
}

// floorOf returns the number after which a new queue or stream starts. It covers all predecessors, also
// those that are not dropped yet, so that a client's old lease or position matches nothing new.
func (w *writeTxn) floorOf(b bucket, name string) uint64 {
	floor := w.state.GetFloor()
	if events.Incarnation(name) == 0 {
		return floor
	}
	predecessors := []string{events.Plain(name)}
	w.each(b, []byte(events.IncarnationPrefix(name)), nil, func(key, _ []byte) bool {
		predecessors = append(predecessors, string(key))
		return true
	})
	for _, other := range predecessors {
		floor = max(floor, w.findQueue(other).GetLast(), w.findStream(other).GetLast())
	}
	return floor
}
