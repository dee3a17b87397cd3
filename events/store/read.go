package store

import (
	"bytes"
	"fmt"

	"github.com/google/btree"
	"go.etcd.io/bbolt"
)

// change is a write that may not be in the file yet. Its value is nil for a deletion.
type change struct {
	bucket     bucket
	key, value []byte
}

// changes holds the latest change of each key. A clone costs nothing until the next write.
type changes = btree.BTreeG[change]

func newChanges() *changes {
	const degree = 8 // small, because a write after a clone copies the nodes on its path
	return btree.NewG(degree, func(a, b change) bool {
		if a.bucket != b.bucket {
			return a.bucket < b.bucket
		}
		return bytes.Compare(a.key, b.key) < 0
	})
}

// version is the state that reads see: the file's last commit, and the changes since. It stays
// valid while those are committed, so reads never wait for a write. etcd's read buffer does the same.
type version struct {
	file    *file // nil once the store is closed
	changes *changes
	clockMs int64
}

// publish shows the pending state to reads. It must precede the commit of that state.
func (st *Store) publish() {
	next := version{file: st.file, changes: st.pending.changes.Clone(), clockMs: st.pending.state.GetClockMs()}
	st.failures.apply(st.pending.failures)
	st.pending.failures = nil
	st.due.mu.Lock()
	st.setVisible(next)
	st.due.applyLocked(st.pending.dueChanges)
	st.due.mu.Unlock()
	st.pending.dueChanges = nil
	st.zones.note(st.pending.touched)
	st.pending.touched = st.pending.touched[:0]
	st.applied.Store(st.pending.state.GetApplied())
}

func (st *Store) setVisible(next version) {
	st.visibleMu.Lock()
	defer st.visibleMu.Unlock()
	st.visible = next
}

// read runs f on one consistent state, which includes every entry whose Apply has returned.
func (st *Store) read(f func(v *view)) error {
	st.reading.RLock()
	defer st.reading.RUnlock()
	return st.readLocked(f)
}

func (st *Store) readLocked(f func(v *view)) error {
	v, err := st.beginRead()
	if err != nil {
		return err
	}
	return st.guard(func() error {
		defer func() { _ = v.tx.Rollback() }() // fails only if already closed
		f(v)
		if v.err != nil {
			return fmt.Errorf("read event store: %w", v.err)
		}
		return nil
	})
}

// beginRead holds the lock while it begins, so that the file cannot be ahead of the changes.
func (st *Store) beginRead() (*view, error) {
	st.visibleMu.Lock()
	defer st.visibleMu.Unlock()
	if st.visible.file == nil {
		return nil, errClosed
	}
	var tx *bbolt.Tx
	err := st.guard(func() (err error) {
		tx, err = st.visible.file.Begin(false)
		return err
	})
	return &view{tx: tx, path: st.path, overlay: st.visible.changes}, err
}

// visitor receives a key and its value, and returns false to stop.
type visitor = func(key, value []byte) bool

// get returns a value, or nil.
func (v *view) get(b bucket, key []byte) []byte {
	if v.overlay != nil {
		if c, ok := v.overlay.Get(change{bucket: b, key: key}); ok {
			return c.value
		}
	}
	return v.getInFile(b, key)
}

// each calls f for each key with the prefix, in order starting at from, until f returns
// false. f must not write to the bucket.
func (v *view) each(b bucket, prefix, from []byte, f visitor) {
	if bytes.Compare(from, prefix) < 0 {
		from = prefix
	}
	if v.overlay == nil {
		v.eachInFile(b, prefix, from, f)
		return
	}
	m := merge{search: v.overlay.AscendGreaterOrEqual, direction: 1, bucket: b, prefix: prefix, visit: f}
	m.advance(from, true)
	v.eachInFile(b, prefix, from, m.fromFile)
	m.changesBefore(nil)
}

// eachBefore is like each, but descends from the last key before end. Only reads may use it.
func (v *view) eachBefore(b bucket, prefix, end []byte, f visitor) {
	m := merge{search: v.overlay.DescendLessOrEqual, direction: -1, bucket: b, prefix: prefix, visit: f}
	m.advance(end, false)
	v.eachInFileBefore(b, prefix, end, m.fromFile)
	m.changesBefore(nil)
}

// firstKey returns a bucket's first key, or nil.
func (v *view) firstKey(b bucket) (first []byte) {
	v.each(b, nil, nil, func(key, _ []byte) bool {
		first = key
		return false
	})
	return first
}

// merge interleaves the changes with the file's keys.
type merge struct {
	search    func(change, btree.ItemIteratorG[change])
	direction int
	bucket    bucket
	prefix    []byte
	visit     visitor

	next    change // its key is nil after the last
	stopped bool
}

// advance finds the next change from key on.
func (m *merge) advance(key []byte, inclusive bool) {
	m.next = change{}
	m.search(change{bucket: m.bucket, key: key}, func(c change) bool {
		if c.bucket != m.bucket {
			return false
		}
		if !inclusive && bytes.Equal(c.key, key) {
			return true
		}
		if bytes.HasPrefix(c.key, m.prefix) {
			m.next = c
		}
		return false
	})
}

// fromFile is the visitor for the file's keys.
func (m *merge) fromFile(key, value []byte) bool {
	m.changesBefore(key)
	if bytes.Equal(m.next.key, key) {
		value = m.next.value
		m.advance(key, false)
	}
	m.emit(key, value)
	return !m.stopped
}

// changesBefore visits the changes that come before key, or all if it is nil.
func (m *merge) changesBefore(key []byte) {
	for !m.stopped && m.next.key != nil {
		if key != nil && m.direction*bytes.Compare(m.next.key, key) >= 0 {
			return
		}
		m.emit(m.next.key, m.next.value)
		m.advance(m.next.key, false)
	}
}

func (m *merge) emit(key, value []byte) {
	if value != nil && !m.stopped {
		m.stopped = !m.visit(key, value)
	}
}
