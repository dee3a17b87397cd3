package raftlog

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"

	"github.com/covey-dev/covey/internal/integrity"
)

// phase says what to expect in a group's directory.
type phase uint64

const (
	creating    phase = iota // the files may be missing, and hold nothing yet
	inUse                    // the files must exist
	discarded                // a repair is moving the files aside
	conflicting              // the files are intact, but need a repair
)

// mark is a lower bound on what a group's directory holds. Checksums cannot reveal a file
// that was deleted, replaced by an older copy or cut between two entries. The mark can.
type mark struct {
	Phase    phase
	Last     uint64 // index of the last synced entry
	Snapshot uint64 // index of the newest snapshot
	Votes    uint64 // number of writes to the term and vote
	// RemovedAt and RemovedIn are the index and term at which the last repair removed
	// this member. It stays out of elections until its log has reached that index.
	RemovedAt, RemovedIn uint64
}

func (m mark) encode() []byte {
	b, _ := binary.Append(nil, binary.LittleEndian, m) // cannot fail for a fixed-size type
	return b
}

// MarkPath applies the default of Config.MarkFile.
func MarkPath(path, dir string) string { return cmp.Or(path, dir+".mark") }

// markFile stores a mark. Raising it needs no sync, because an older mark is still a
// lower bound. It fits in one sector, so a power cut cannot tear it.
type markFile struct {
	file *os.File

	mu    sync.Mutex
	mark  mark
	dirty bool
}

// openMark opens the mark of the group in dir, and creates it for a new group.
func openMark(path, dir string) (*markFile, error) {
	f := &markFile{}
	data, err := integrity.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist) && !HasState(dir):
		err = integrity.WriteFile(path, f.mark.encode())
	case err == nil:
		_, err = binary.Decode(data, binary.LittleEndian, &f.mark)
	}
	if err != nil {
		return nil, err
	}
	if f.mark.Phase == discarded {
		return nil, integrity.Damaged(dir, "its repair was interrupted")
	}
	if f.mark.Phase == conflicting {
		return nil, fmt.Errorf("%s: %w", dir, ErrConflicting)
	}
	f.file, err = os.OpenFile(path, os.O_WRONLY, 0)
	return f, err
}

func (f *markFile) get() mark {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mark
}

func (f *markFile) write(change func(*mark)) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(&f.mark)
	f.dirty = true
	_, err := f.file.WriteAt(integrity.Seal(f.mark.encode()), 0)
	return err
}

// raise records data that is already synced. A failure leaves a valid, older mark.
func (f *markFile) raise(change func(*mark)) { _ = f.write(change) }

// commit changes the mark durably.
func (f *markFile) commit(change func(*mark)) error {
	if err := errors.Join(f.write(change), f.file.Sync()); err != nil {
		return fmt.Errorf("update mark: %w", err)
	}
	return nil
}

// flush limits how far a power cut can set the mark back. Like raise, it may fail.
func (f *markFile) flush() {
	f.mu.Lock()
	dirty := f.dirty
	f.dirty = false
	f.mu.Unlock()
	if dirty {
		_ = f.file.Sync()
	}
}

func (f *markFile) verify() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, err := integrity.ReadFile(f.file.Name())
	return err
}

func (f *markFile) close() error {
	f.flush()
	return f.file.Close()
}

// FlushMark limits how far a power cut can set the mark back.
func (s *Store) FlushMark() { s.mark.flush() }

// Synced returns the last index in the log or a snapshot.
func (s *Store) Synced() uint64 {
	m := s.mark.get()
	return max(m.Last, m.Snapshot)
}

// RemovedAt returns the index that the log must reach before this member takes part in elections.
func (s *Store) RemovedAt() uint64 { return s.mark.get().RemovedAt }

// RaiseRemovedAt durably raises RemovedAt to index.
func (s *Store) RaiseRemovedAt(index uint64) error {
	return s.mark.commit(func(m *mark) { m.RemovedAt = max(m.RemovedAt, index) })
}

// ClearRemovedAt durably resets RemovedAt, after a recovery.
func (s *Store) ClearRemovedAt() error {
	return s.mark.commit(func(m *mark) { m.RemovedAt = 0 })
}

// MarkConflicting makes Open fail with ErrConflicting, until StartOver.
func (s *Store) MarkConflicting() error {
	return s.mark.commit(func(m *mark) { m.Phase = conflicting })
}

// Covered returns the index of the newest snapshot.
func (s *Store) Covered() uint64 { return s.mark.get().Snapshot }
