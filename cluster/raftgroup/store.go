package raftgroup

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// LogStore is the store of the log and of the term and vote.
type LogStore interface {
	raft.LogStore
	raft.StableStore
}

const (
	logFile     = "raft.db"
	reserveFile = "reserve"
	// snapshotsKept is two, so that a reader of the older one is not cut off by
	// the next.
	snapshotsKept = 2
	// compactAbove is from which size on the log's file is rewritten at start if it is
	// mostly empty: it never shrinks by itself, and opening reads all of its free pages.
	compactAbove = 64 << 20
)

// snapshots is Raft's snapshot store in files; what it opens tells its index. Of a state
// that is on disk anyway it holds only markers, and a state that was received until the
// FSM has it.
type snapshots struct {
	*raft.FileSnapshotStore
	dir  string
	disk DiskFSM // may be nil
	// live counts the open copies of a state on disk.
	live *atomic.Int32
}

// openSnapshots makes the directory if needed. disk may be nil.
func openSnapshots(dir string, disk DiskFSM, logger hclog.Logger) (snapshots, error) {
	kept := snapshotsKept
	if disk != nil {
		kept = 1 // a second one could be a second whole state
	}
	store, err := raft.NewFileSnapshotStoreWithLogger(dir, kept, logger)
	if err != nil {
		return snapshots{}, fmt.Errorf("open snapshots in %s: %w", dir, err)
	}
	return snapshots{store, dir, disk, new(atomic.Int32)}, nil
}

// snapshotReader is an open snapshot that knows its index.
type snapshotReader struct {
	io.ReadCloser
	index Index
	meta  *raft.SnapshotMeta
	live  *liveState // set if it is the state on disk
}

// syncEvery is how much of a state is received between two syncs. Raft syncs at the end
// only, and a disk that has to write a whole state at once keeps all logs on it waiting.
const syncEvery = 4 << 20

// Create implements raft.SnapshotStore.
func (s snapshots) Create(version raft.SnapshotVersion, index, term uint64, members raft.Configuration,
	membersIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	sink, err := s.FileSnapshotStore.Create(version, index, term, members, membersIndex, trans)
	if err != nil {
		return nil, err
	}
	return &steadySink{SnapshotSink: sink, path: filepath.Join(s.dir, "snapshots", sink.ID()+".tmp", "state.bin")}, nil
}

// steadySink syncs Raft's file while it is written.
type steadySink struct {
	raft.SnapshotSink
	path     string
	unsynced int
}

// Write implements io.Writer.
func (s *steadySink) Write(p []byte) (int, error) {
	n, err := s.SnapshotSink.Write(p)
	if s.unsynced += n; err != nil || s.unsynced < syncEvery {
		return n, err
	}
	s.unsynced = 0
	f, err := os.OpenFile(s.path, os.O_WRONLY, 0)
	if err != nil {
		return n, fmt.Errorf("sync snapshot: %w", err)
	}
	return n, errors.Join(f.Sync(), f.Close())
}

// Open implements raft.SnapshotStore. Behind a marker it opens the state itself, as it is
// now, which may include more than the marker says.
func (s snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, r, err := s.FileSnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}
	if s.disk == nil || meta.Size != headerSize {
		return meta, &snapshotReader{ReadCloser: r, index: Index(meta.Index), meta: meta}, nil
	}
	_ = r.Close()
	live, err := openLive(s.disk, s.live)
	if err != nil {
		return nil, nil, err
	}
	meta.Size = live.size()
	return meta, &snapshotReader{ReadCloser: live, index: Index(meta.Index), meta: meta, live: live}, nil
}

// newest returns the newest snapshot's description, or nil.
func (s snapshots) newest() (*raft.SnapshotMeta, error) {
	all, err := s.List()
	if err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	if len(all) == 0 {
		return nil, nil
	}
	return all[0], nil
}

// covered returns the last entry that the newest snapshot includes, 0 without one.
func (s snapshots) covered() (uint64, error) {
	meta, err := s.newest()
	if err != nil || meta == nil {
		return 0, err
	}
	return meta.Index, nil
}

// checkStored refuses a directory that Raft would open and then trip over: an
// unreadable newest snapshot, for which it would take an older one, or a gap
// between snapshot and log, where it would panic.
func checkStored(logs raft.LogStore, snaps snapshots) error {
	var covered uint64
	meta, err := snaps.newest()
	if err != nil {
		return err
	}
	if meta != nil {
		// Opening checks the checksum of the whole file.
		_, r, err := snaps.FileSnapshotStore.Open(meta.ID)
		if err != nil {
			return fmt.Errorf("%w: read snapshot %s: %w", ErrDamaged, meta.ID, err)
		}
		_ = r.Close()
		covered = meta.Index
	}
	first, err := logs.FirstIndex()
	if err != nil {
		return fmt.Errorf("%w: read first log index: %w", ErrDamaged, err)
	}
	if first > covered+1 {
		return fmt.Errorf("%w: the log starts at %d but the newest snapshot ends at %d",
			ErrDamaged, first, covered)
	}
	return nil
}
