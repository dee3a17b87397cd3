package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/internal/fsync"
	"github.com/covey-dev/covey/internal/integrity"
)

// LogStore stores the log, the term and the vote.
type LogStore interface {
	raft.LogStore
	raft.StableStore
}

const (
	logFile      = "raft.db"
	snapshotsDir = "snapshots"
	reserveFile  = "reserve"
	// A snapshot's directory holds Raft's two files, and a checksum for the metadata.
	snapshotState, snapshotMeta, snapshotSum = "state.bin", "meta.json", "meta.sum"
	// snapshotsKept is 2, so that a new snapshot does not delete one that is being
	// read.
	snapshotsKept = 2
	// compactAbove is the size above which a mostly empty log file is rewritten at
	// startup. The file never shrinks otherwise, and opening it reads all free pages.
	compactAbove = 64 << 20
)

// Snapshots wraps Raft's file snapshot store so that readers know their index. For a
// DiskFSM it holds only markers.
type Snapshots struct {
	*raft.FileSnapshotStore
	dir string
	// reaping is held to add a snapshot, which deletes older ones, and to check one.
	reaping *sync.Mutex
	// stored is told the index of each new snapshot, and report sees the errors of Open.
	stored func(index uint64)
	report func(error) error
}

// openSnapshots opens the store, creating its directory if necessary. disk may be nil.
func openSnapshots(dir string, disk DiskFSM, logger hclog.Logger) (Snapshots, error) {
	kept := snapshotsKept
	if disk != nil {
		kept = 1 // an older marker is of no use
	}
	store, err := raft.NewFileSnapshotStoreWithLogger(dir, kept, logger)
	if err != nil {
		return Snapshots{}, fmt.Errorf("open snapshots in %s: %w", dir, err)
	}
	s := Snapshots{
		FileSnapshotStore: store, dir: filepath.Join(dir, snapshotsDir),
		reaping: new(sync.Mutex), stored: func(uint64) {}, report: func(err error) error { return err },
	}
	// Raft would keep a snapshot that a crash interrupted, and warn about it forever.
	unfinished, err := fs.Glob(os.DirFS(s.dir), "*.tmp")
	for _, name := range unfinished {
		err = errors.Join(err, filetree.Remove(filepath.Join(s.dir, name)))
	}
	// A crash may also have come between the rename of a snapshot and its sync.
	return s, errors.Join(err, fsync.SyncDir(s.dir), fsync.SyncDir(dir))
}

// snapshotReader is an open snapshot that knows its index.
type snapshotReader struct {
	io.ReadCloser
	index Index
}

// Create implements raft.SnapshotStore.
func (s Snapshots) Create(version raft.SnapshotVersion, index, term uint64, members raft.Configuration,
	membersIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	sink, err := s.FileSnapshotStore.Create(version, index, term, members, membersIndex, trans)
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(s.dir, sink.ID()+".tmp")
	sum := metaSum(&raft.SnapshotMeta{
		Version: version, ID: sink.ID(), Index: index, Term: term, Configuration: members, ConfigurationIndex: membersIndex,
	})
	if err := integrity.WriteFile(filepath.Join(dir, snapshotSum), sum); err != nil {
		return nil, errors.Join(err, sink.Cancel())
	}
	return &syncingSink{SnapshotSink: sink, path: filepath.Join(dir, snapshotState), store: s, index: index}, nil
}

// metaSum returns a checksum of a snapshot's metadata. Raft checks only the state.
func metaSum(m *raft.SnapshotMeta) []byte {
	b := fmt.Appendln(nil, m.Version, m.ID, m.Index, m.Term, m.ConfigurationIndex)
	for _, s := range m.Configuration.Servers {
		b = fmt.Appendln(b, int(s.Suffrage), s.ID, s.Address)
	}
	return fmt.Appendln(nil, integrity.Sum(0, b))
}

// syncingSink periodically syncs a snapshot file while it is being written. Raft syncs only at the end.
type syncingSink struct {
	raft.SnapshotSink
	path     string
	unsynced int
	store    Snapshots
	index    uint64
	ended    bool
}

// Close implements raft.SnapshotSink.
func (s *syncingSink) Close() error {
	if s.ended {
		return nil
	}
	s.ended = true
	s.store.reaping.Lock()
	defer s.store.reaping.Unlock()
	if err := s.SnapshotSink.Close(); err != nil {
		return err
	}
	s.store.stored(s.index)
	return nil
}

// Cancel implements raft.SnapshotSink.
func (s *syncingSink) Cancel() error {
	s.ended = true
	return s.SnapshotSink.Cancel()
}

// Write implements io.Writer.
func (s *syncingSink) Write(p []byte) (int, error) {
	n, err := s.SnapshotSink.Write(p)
	s.unsynced += n
	if err != nil || s.unsynced < fsync.EveryBytes {
		return n, err
	}
	s.unsynced = 0
	f, err := os.OpenFile(s.path, os.O_WRONLY, 0)
	if err != nil {
		return n, fmt.Errorf("sync snapshot: %w", err)
	}
	return n, errors.Join(f.Sync(), f.Close())
}

// Open implements raft.SnapshotStore.
func (s Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, r, err := s.openChecked(id)
	if err != nil {
		// This one may just have been replaced. Only the newest must be intact.
		_, damage := s.verifyNewest(0)
		damage = s.report(damage)
		if damage != nil {
			return nil, nil, damage
		}
		return nil, nil, err
	}
	return meta, &snapshotReader{ReadCloser: r, index: Index(meta.Index)}, nil
}

// store adds a snapshot without Raft.
func (s Snapshots) store(meta *raft.SnapshotMeta, state raft.FSMSnapshot) error {
	_, legacy := raft.NewInmemTransport("") // encodes the peers in Raft's old format
	sink, err := s.Create(raft.SnapshotVersionMax, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, legacy)
	if err != nil {
		return err
	}
	if err := state.Persist(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// Newest returns the newest snapshot's metadata, or nil.
func (s Snapshots) Newest() (*raft.SnapshotMeta, error) {
	all, err := s.List()
	if err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	if len(all) == 0 {
		return nil, nil
	}
	return all[0], nil
}

// openChecked opens a stored snapshot after checking all of its files.
func (s Snapshots) openChecked(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	dir := filepath.Join(s.dir, id)
	sum, err := integrity.ReadFile(filepath.Join(dir, snapshotSum))
	if err != nil {
		return nil, nil, err
	}
	meta, r, err := s.FileSnapshotStore.Open(id)
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, nil, integrity.ReadError(e.Path, err)
	}
	if err != nil {
		return nil, nil, integrity.ReadError(dir, fmt.Errorf("read %s and %s: %w", snapshotMeta, snapshotState, err))
	}
	info, err := os.Stat(filepath.Join(dir, snapshotState))
	if err == nil && (info.Size() != meta.Size || !bytes.Equal(sum, metaSum(meta))) {
		err = integrity.Damaged(filepath.Join(dir, snapshotMeta), "checksum mismatch")
	}
	if err != nil {
		return nil, nil, errors.Join(err, r.Close())
	}
	return meta, r, nil
}

// verifyNewest checks the newest snapshot and returns its index, which must be at least
// want. It goes by the directory names, because Raft silently skips a snapshot whose
// metadata it cannot read.
func (s Snapshots) verifyNewest(want uint64) (uint64, error) {
	s.reaping.Lock()
	defer s.reaping.Unlock()
	dirs, err := os.ReadDir(s.dir)
	if err != nil {
		return 0, integrity.ReadError(s.dir, err)
	}
	id := ""
	newest := make([]uint64, 3) // term, index, time
	for _, d := range dirs {
		n := make([]uint64, 3)
		_, err := fmt.Sscanf(d.Name(), "%d-%d-%d", &n[0], &n[1], &n[2])
		if err == nil && filepath.Ext(d.Name()) == "" && slices.Compare(n, newest) > 0 {
			id = d.Name()
			newest = n
		}
	}
	if newest[1] < want {
		return 0, integrity.Damaged(s.dir, "the snapshot at index %d is missing", want)
	}
	if id == "" {
		return 0, nil
	}
	_, r, err := s.openChecked(id)
	if err != nil {
		return 0, err
	}
	_ = r.Close()
	chosen, err := s.Newest()
	other := chosen != nil && chosen.ID != id
	if other && (chosen.Term > newest[0] || chosen.Index >= newest[1]) {
		err = integrity.Damaged(filepath.Join(s.dir, chosen.ID, snapshotMeta), "wrong term or index")
	}
	return newest[1], err
}
