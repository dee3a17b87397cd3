package raftlog

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/covey-dev/covey/internal/boltfile"
	"github.com/covey-dev/covey/internal/integrity"
)

// stableKey is the key of the stableRecord.
const stableKey = "stable"

// stableRecord holds all of Raft's stable values, such as the term and the vote. They
// share one checksummed record, so that none of them can vanish unnoticed.
type stableRecord struct {
	Writes uint64
	Values map[string][]byte
}

// boltLog adds checksums to raft-boltdb. It keeps the entries consecutive and remembers
// their range, so it can tell a lost entry from a compacted one.
type boltLog struct {
	path string
	db   *raftboltdb.BoltStore

	mu          sync.RWMutex // held while db is in use
	first, last uint64
	stable      stableRecord
}

var _ raft.LogStore = (*boltLog)(nil)

// openFile opens the file, rewriting it first if most of it is empty.
func openFile(dir string) (*raftboltdb.BoltStore, error) {
	path := filepath.Join(dir, logFile)
	if err := boltfile.Compact(path, compactAbove); err != nil {
		return nil, fmt.Errorf("compact log store: %w", err)
	}
	store, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: boltfile.Options()})
	if err != nil {
		return nil, fmt.Errorf("open log store %s: %w", path, err)
	}
	return store, nil
}

// openBolt opens a file that is new or has passed boltfile.Verify. raft-boltdb commits
// while it opens, which also syncs anything that a killed process left unsynced.
func openBolt(dir string) (*boltLog, error) {
	db, err := openFile(dir)
	if err != nil {
		return nil, err
	}
	l := &boltLog{path: filepath.Join(dir, logFile), db: db}
	err = boltfile.Guard(l.path, func() error {
		var errs [3]error
		l.first, errs[0] = db.FirstIndex()
		l.last, errs[1] = db.LastIndex()
		l.stable, errs[2] = l.readStable()
		return errors.Join(errs[:]...)
	})
	if err == nil {
		err = l.verifyEntries()
	}
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return l, nil
}

func (l *boltLog) readStable() (r stableRecord, err error) {
	sealed, err := l.db.Get([]byte(stableKey))
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return r, nil
	}
	if err != nil {
		return r, err
	}
	data, ok := integrity.Unseal(sealed)
	if !ok {
		return r, integrity.Damaged(l.path, "checksum mismatch in the term and vote")
	}
	err = json.Unmarshal(data, &r)
	return r, err
}

// get returns a stable value, or nil.
func (l *boltLog) get(key string) []byte {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.stable.Values[key]
}

// set stores a stable value and returns the number of such writes so far.
func (l *boltLog) set(key string, value []byte) (uint64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	next := stableRecord{Writes: l.stable.Writes + 1, Values: map[string][]byte{}}
	maps.Copy(next.Values, l.stable.Values)
	next.Values[key] = value
	data, err := json.Marshal(next)
	if err == nil {
		err = boltfile.Guard(l.path, func() error { return l.db.Set([]byte(stableKey), integrity.Seal(data)) })
	}
	if err == nil {
		l.stable = next
	}
	return l.stable.Writes, err
}

// FirstIndex implements raft.LogStore.
func (l *boltLog) FirstIndex() (uint64, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.first, nil
}

// LastIndex implements raft.LogStore.
func (l *boltLog) LastIndex() (uint64, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.last, nil
}

// entrySum returns the checksum that is stored in front of an entry's extensions.
func entrySum(e *raft.Log) uint32 {
	head := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, e.Index), e.Term)
	return integrity.Sum(integrity.Sum(integrity.Sum(uint32(e.Type), head), e.Extensions), e.Data)
}

// GetLog implements raft.LogStore.
func (l *boltLog) GetLog(index uint64, out *raft.Log) error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.last == 0 || index < l.first || index > l.last {
		return raft.ErrLogNotFound
	}
	return boltfile.Guard(l.path, func() error {
		var e raft.Log
		if l.db.GetLog(index, &e) != nil || e.Index != index || len(e.Extensions) < 4 {
			return integrity.Damaged(l.path, "entry %d is missing or unreadable", index)
		}
		sum := binary.BigEndian.Uint32(e.Extensions)
		e.Extensions = e.Extensions[4:]
		if sum != entrySum(&e) {
			return integrity.Damaged(l.path, "checksum mismatch in entry %d", index)
		}
		*out = e
		return nil
	})
}

// StoreLog implements raft.LogStore.
func (l *boltLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs implements raft.LogStore. The entries must continue the log.
func (l *boltLog) StoreLogs(entries []*raft.Log) error {
	sealed := make([]*raft.Log, len(entries))
	for i, e := range entries {
		sealed[i] = new(*e)
		sealed[i].Extensions = append(binary.BigEndian.AppendUint32(nil, entrySum(e)), e.Extensions...)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := boltfile.Guard(l.path, func() error { return l.db.StoreLogs(sealed) }); err != nil {
		return err
	}
	if l.last == 0 {
		l.first = entries[0].Index
	}
	l.last = entries[len(entries)-1].Index
	return nil
}

// DeleteRange implements raft.LogStore for a prefix or a suffix.
func (l *boltLog) DeleteRange(first, last uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := boltfile.Guard(l.path, func() error { return l.db.DeleteRange(first, last) }); err != nil {
		return err
	}
	switch {
	case first > l.last || last < l.first:
	case first <= l.first && last >= l.last:
		l.first = 0
		l.last = 0
	case first <= l.first:
		l.first = last + 1
	default:
		l.last = first - 1
	}
	return nil
}

// verify checks the whole file while it is in use.
func (l *boltLog) verify() error {
	l.mu.RLock()
	err := boltfile.Guard(l.path, func() error {
		if err := boltfile.Verify(l.path, nil); err != nil {
			return err
		}
		stored, err := l.readStable()
		if err == nil && stored.Writes < l.stable.Writes {
			return l.lostVote()
		}
		return err
	})
	l.mu.RUnlock()
	if err != nil {
		return err
	}
	return l.verifyEntries()
}

func (l *boltLog) lostVote() error {
	return integrity.Damaged(l.path, "the latest term or vote is missing")
}

func (l *boltLog) verifyEntries() error {
	first, _ := l.FirstIndex()
	last, _ := l.LastIndex()
	for i := first; i <= last; i++ {
		if err := l.GetLog(i, &raft.Log{}); err != nil && !errors.Is(err, raft.ErrLogNotFound) {
			return err
		}
	}
	return nil
}

// close closes the file. Later reads find nothing.
func (l *boltLog) close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.first = 0
	l.last = 0
	return l.db.Close()
}
