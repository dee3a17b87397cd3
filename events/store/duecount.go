package store

import (
	"bytes"
	"maps"
	"sync"
)

// dueStep is how many keys one step of counting reads. Apply waits for a step to end.
const dueStep = 4096

// dueCounts counts, for each list, the messages whose delay or backoff has ended. Time alone makes a message
// due, so no transaction can keep that number. A read counts the keys that have become due since the previous read,
// and Apply corrects for the counted keys that it changes. So each key is read once, however many are due.
type dueCounts struct {
	// mu is held while a version becomes visible, so that the counts are always those of the visible version.
	mu     sync.Mutex
	next   []byte // the keys of the due index before this one are counted
	byList map[uint64]uint64
}

// dueChange is a key that was added to the due index, or removed from it.
type dueChange struct {
	key   []byte
	added bool
}

func (d *dueCounts) applyLocked(changes []dueChange) {
	for _, c := range changes {
		if bytes.Compare(c.key, d.next) >= 0 {
			continue
		}
		list := duePoint(c.key).messageList
		if c.added {
			d.byList[list]++
		} else if d.byList[list]--; d.byList[list] == 0 {
			delete(d.byList, list)
		}
	}
}

// reset forgets the counts, for a store whose file has been replaced.
func (d *dueCounts) reset() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.next = nil
	d.byList = nil
}

// stepLocked counts further keys of v. It returns the counts at nowMs, or nil if it needs another step.
func (d *dueCounts) stepLocked(v *view, nowMs int64) map[uint64]uint64 {
	if d.byList == nil {
		d.byList = map[uint64]uint64{}
	}
	end := dueKey(nowMs+1, 0, 0)
	if bytes.Compare(end, d.next) < 0 { // a concurrent read has had a later time
		counts := maps.Clone(d.byList)
		v.each(due, nil, end, func(key, _ []byte) bool {
			counted := bytes.Compare(key, d.next) < 0
			if counted {
				counts[duePoint(key).messageList]--
			}
			return counted
		})
		return counts
	}
	from := d.next
	d.next = end
	read := 0
	v.each(due, nil, from, func(key, _ []byte) bool {
		if bytes.Compare(key, end) >= 0 {
			return false
		}
		if read == dueStep {
			d.next = bytes.Clone(key)
			return false
		}
		read++
		d.byList[duePoint(key).messageList]++
		return true
	})
	if !bytes.Equal(d.next, end) {
		return nil
	}
	return maps.Clone(d.byList)
}

// readDue is read, for an f that also needs the number of due messages of each list.
func (st *Store) readDue(nowMs int64, f func(v *view, due map[uint64]uint64)) error {
	st.reading.RLock()
	defer st.reading.RUnlock()
	for counts := map[uint64]uint64(nil); counts == nil; {
		st.due.mu.Lock()
		unlock := sync.OnceFunc(st.due.mu.Unlock)
		err := st.readLocked(func(v *view) {
			counts = st.due.stepLocked(v, nowMs)
			unlock()
			if counts != nil {
				f(v, counts)
			}
		})
		unlock()
		if err != nil {
			st.due.reset() // the step may have ended halfway
			return err
		}
	}
	return nil
}
