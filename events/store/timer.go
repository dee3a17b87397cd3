package store

import (
	"slices"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// timerKey indexes the timer of the item with the given scoped key.
func timerKey(t *eventspb.Timer, item []byte) []byte {
	return append(number(make([]byte, 0, len(item)+8), uint64(max(t.GetUnixMs(), 0))), item...)
}

// fire fires one batch of the timers that are due at a date, and returns their queues. The items
// keep their revisions.
func (w *writeTxn) fire(unixMs int64) (queues []string) {
	var keys [][]byte
	w.each(timers, nil, nil, func(key, queue []byte) bool {
		if at, _ := cutNumber(key); int64(at) > unixMs {
			return false
		}
		keys = append(keys, key)
		queues = append(queues, string(queue))
		return len(keys) < w.bounds.sweep
	})
	for i, key := range keys {
		at, rest := cutNumber(key)
		keyspace, item := cutNumber(rest)
		if w.has(owners, number(nil, keyspace)) { // the timers of a dropped keyspace do not fire
			m := &eventspb.Message{Id: string(item), TimeUnixMs: int64(at)}
			w.enqueue(&eventspb.Append{Queue: queues[i], Message: w.encode(m)}, &storepb.Envelope{Id: m.GetId()})
		}
		w.remove(timers, key)
	}
	slices.Sort(queues)
	return slices.Compact(queues)
}

// NextTimer returns the date of the earliest armed timer, if there is one.
func (st *Store) NextTimer() (unixMs int64, ok bool, err error) {
	err = st.read(func(v *view) {
		key := v.firstKey(timers)
		at, _ := cutNumber(key)
		unixMs = int64(at)
		ok = key != nil
	})
	return unixMs, ok, err
}
