package cluster

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/fsync"
	"github.com/covey-dev/covey/internal/integrity"
)

const (
	copySnapshotFile = "snapshot"
	copyJournalFile  = "journal"
	// copyMagic starts a snapshot file and is followed by the log position.
	copyMagic = "COVEYCP1"
	// journalHead is the size of a record header: length, CRC-32C and index.
	journalHead = 4 + 4 + 8
	// journalMin is the minimum journal size that triggers a snapshot. If the snapshot
	// is larger, its size is the threshold, which bounds write amplification.
	journalMin = 1 << 20
	// commandMax limits the allocation that a corrupt length can cause.
	commandMax = 16 << 20
	// copyRetry is the backoff after a failed write.
	copyRetry = 10 * time.Second
)

// localState is the node's on-disk copy of the state: a snapshot plus a journal of
// later commands. Even a voter cannot use the Raft log for this. After a restart only a
// leader knows which entries are committed, and a node must serve reads without a
// leader.
//
// The copy is best effort, so failures are only logged. Appends are not fsynced: the journal
// survives a process crash but may lose recent commands in a power failure.
//
// All methods require the fsm's apply lock.
type localState struct {
	dir     string
	log     zerolog.Logger
	journal *os.File // Nil after a failed write.
	size    int64    // Size of the journal.
	limit   int64    // Journal size that triggers a snapshot.
	retry   time.Time
	closed  bool
	buf     []byte
}

// openLocalState loads the copy into an empty store and returns its log position. It
// skips unreadable data, which the node then fetches from peers.
func openLocalState(dir string, store *state.Store, log zerolog.Logger) (*localState, state.Index, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, 0, fmt.Errorf("open local state: %w", err)
	}
	c := &localState{dir: dir, log: log, limit: journalMin}
	position, err := c.loadSnapshot(store)
	if err != nil {
		log.Warn().Err(err).Str("file", c.path(copySnapshotFile)).Msg("local state is unreadable, rebuilding it")
		// The journal is useless without its snapshot, and the next start must not
		// apply a new journal on top of this snapshot.
		if err := c.setAside(); err != nil {
			return nil, 0, fmt.Errorf("open local state: %w", err)
		}
	}
	position, good, err := c.loadJournal(store, position)
	if err != nil {
		c.keepJournal(good, err)
	}
	c.journal, err = os.OpenFile(c.path(copyJournalFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, 0, fmt.Errorf("open local state: %w", err)
	}
	// Records after a torn one were not applied and must never be.
	if err := errors.Join(c.journal.Truncate(good), seekEnd(c.journal)); err != nil {
		_ = c.journal.Close()
		return nil, 0, fmt.Errorf("open local state: %w", err)
	}
	c.size = good
	c.write(position, nil)
	return c, position, nil
}

func (c *localState) path(name string) string { return filepath.Join(c.dir, name) }

func seekEnd(f *os.File) error {
	_, err := f.Seek(0, io.SeekEnd)
	return err
}

// setAside moves an unreadable copy out of the way, keeping the snapshot for debugging.
func (c *localState) setAside() error {
	err := os.Rename(c.path(copySnapshotFile), integrity.AsidePath(c.path(copySnapshotFile)))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.Remove(c.path(copyJournalFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// keepJournal saves and reports a journal that is unusable after good bytes, unless a
// power cut explains that: it leaves a short record or zeros.
func (c *localState) keepJournal(good int64, cause error) {
	path := c.path(copyJournalFile)
	data, err := os.ReadFile(path)
	rest := data[min(good, int64(len(data))):]
	if errors.Is(cause, io.ErrUnexpectedEOF) || bytes.Contains(rest, make([]byte, journalHead)) {
		c.log.Debug().Err(cause).Str("file", path).Msg("discarding a write that a crash interrupted")
		return
	}
	if err == nil {
		err = fsync.WriteFile(integrity.AsidePath(path), data)
	}
	c.log.Warn().Err(errors.Join(cause, err)).Str("file", path).Msg("local state is unreadable, rebuilding it")
}

// loadSnapshot restores the snapshot, if there is one.
func (c *localState) loadSnapshot(store *state.Store) (position state.Index, err error) {
	err = integrity.ReadStream(c.path(copySnapshotFile), func(f *io.SectionReader) (err error) {
		position, err = c.readSnapshot(f, store)
		return err
	})
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	return position, err
}

func (c *localState) readSnapshot(f *io.SectionReader, store *state.Store) (state.Index, error) {
	var head [len(copyMagic) + 8]byte
	if _, err := io.ReadFull(f, head[:]); err != nil {
		return 0, fmt.Errorf("read header: %w", err)
	}
	if string(head[:len(copyMagic)]) != copyMagic {
		return 0, errors.New("read header: unknown format")
	}
	if err := store.Restore(f); err != nil {
		return 0, err
	}
	c.limit = max(journalMin, f.Size())
	index := state.Index(binary.LittleEndian.Uint64(head[len(copyMagic):]))
	return max(index, store.View().Index()), nil
}

// loadJournal replays the journal. It returns the new position and the size of the
// journal's valid prefix.
func (c *localState) loadJournal(store *state.Store, position state.Index) (state.Index, int64, error) {
	f, err := os.Open(c.path(copyJournalFile))
	if errors.Is(err, fs.ErrNotExist) {
		return position, 0, nil
	}
	if err != nil {
		return position, 0, err
	}
	defer f.Close()
	r := bufio.NewReader(f)
	for good := int64(0); ; {
		index, data, err := readCommand(r)
		if errors.Is(err, io.EOF) {
			return position, good, nil
		}
		if err != nil {
			return position, good, err
		}
		if index > position {
			if len(data) == 0 {
				return position, good, integrity.Damaged(c.path(copySnapshotFile), "the state at index %d is missing", index)
			}
			if _, err := store.Apply(index, data); err != nil && !errors.Is(err, state.ErrIndex) {
				return position, good, err
			}
			position = index
		}
		good += int64(journalHead + len(data))
	}
}

// readCommand reads one journal record. It returns io.EOF only at a record boundary.
func readCommand(r io.Reader) (state.Index, []byte, error) {
	var head [journalHead]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, nil, err
	}
	size := binary.LittleEndian.Uint32(head[:])
	if size > commandMax {
		return 0, nil, fmt.Errorf("journal record of %d bytes is too large", size)
	}
	data := make([]byte, size)
	if _, err := io.ReadFull(r, data); err != nil {
		return 0, nil, fmt.Errorf("journal record is truncated: %w", io.ErrUnexpectedEOF)
	}
	sum := integrity.Sum(integrity.Sum(0, head[8:]), data)
	if sum != binary.LittleEndian.Uint32(head[4:]) {
		return 0, nil, errors.New("journal record is corrupt")
	}
	return state.Index(binary.LittleEndian.Uint64(head[8:])), data, nil
}

// appendCommand appends the record that readCommand reads.
func appendCommand(b []byte, index state.Index, data []byte) []byte {
	start := len(b)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(data)))
	b = binary.LittleEndian.AppendUint32(b, 0)
	b = binary.LittleEndian.AppendUint64(b, uint64(index))
	b = append(b, data...)
	binary.LittleEndian.PutUint32(b[start+4:], integrity.Sum(0, b[start+8:]))
	return b
}

// append records the command that produced view.
func (c *localState) append(index state.Index, data []byte, view *state.View) {
	if c.journal == nil || c.size >= c.limit {
		c.rewrite(index, view)
		return
	}
	c.write(index, data)
}

// write appends a record to the journal. A record without data states the position that
// the following commands build on, so that they are never applied to an older snapshot.
func (c *localState) write(index state.Index, data []byte) {
	c.buf = appendCommand(c.buf[:0], index, data)
	n, err := c.journal.Write(c.buf)
	c.size += int64(n)
	if err != nil {
		c.fail(err)
	}
}

// rewrite replaces the copy with a snapshot of view.
func (c *localState) rewrite(index state.Index, view *state.View) {
	if c.closed || time.Now().Before(c.retry) {
		return
	}
	// A crash before the journal is emptied is safe, because replay skips commands that
	// the snapshot covers.
	if err := c.writeSnapshot(index, view); err != nil {
		c.fail(err)
		return
	}
	if err := c.emptyJournal(); err != nil {
		c.fail(err)
		return
	}
	c.write(index, nil)
}

// writeSnapshot streams view to disk. The state may take a quarter of the node's memory, so a buffer would not fit.
func (c *localState) writeSnapshot(index state.Index, view *state.View) error {
	err := integrity.WriteStream(c.path(copySnapshotFile), func(w io.Writer) error {
		if _, err := w.Write(binary.LittleEndian.AppendUint64([]byte(copyMagic), uint64(index))); err != nil {
			return err
		}
		return view.Snapshot(w)
	})
	if err != nil {
		return err
	}
	info, err := os.Stat(c.path(copySnapshotFile))
	if err != nil {
		return err
	}
	c.limit = max(journalMin, info.Size())
	return nil
}

func (c *localState) emptyJournal() error {
	if c.journal == nil {
		f, err := os.OpenFile(c.path(copyJournalFile), os.O_CREATE|os.O_RDWR, 0o600)
		if err != nil {
			return err
		}
		c.journal = f
	}
	c.size = 0
	return errors.Join(c.journal.Truncate(0), seekEnd(c.journal))
}

// fail stops journaling until the next snapshot, because a gap would replay to the
// wrong state.
func (c *localState) fail(err error) {
	if c.journal != nil {
		c.log.Warn().Err(err).Msg("failed to write local state")
		_ = c.journal.Close()
		c.journal = nil
	}
	c.retry = time.Now().Add(copyRetry)
}

// sync makes the commands so far survive a power failure.
func (c *localState) sync() {
	if c.journal == nil {
		return
	}
	if err := errors.Join(c.journal.Sync(), fsync.SyncDir(c.dir)); err != nil {
		c.fail(err)
	}
}

// Close syncs and closes the copy. Later commands are not written. It is idempotent.
func (c *localState) Close() error {
	c.closed = true
	if c.journal == nil {
		return nil
	}
	err := errors.Join(c.journal.Sync(), c.journal.Close())
	c.journal = nil
	if err != nil {
		return fmt.Errorf("close local state: %w", err)
	}
	return nil
}
