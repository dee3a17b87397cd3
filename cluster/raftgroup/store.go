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

// LogStore stores the log, the term and the vote.
type LogStore interface {
	raft.LogStore
	raft.StableStore
}

const (
	logFile     = "raft.db"
	reserveFile = "reserve"
	// snapshotsKept is 2, so that a new snapshot does not delete one that is being
	// read.
	snapshotsKept = 2
	// compactAbove is the size above which a mostly empty log file is rewritten at
	// startup. The file never shrinks otherwise, and opening it reads all free pages.
	compactAbove = 64 << 20
)

// snapshots wraps Raft's file snapshot store so that readers know their index. For a
// DiskFSM it holds only markers, plus any received state that is not installed yet.
type snapshots struct {
	*raft.FileSnapshotStore
	dir  string
	disk DiskFSM // may be nil
	// live counts the DiskFSM copies in progress.
	live *atomic.Int32
}

// openSnapshots opens the store, creating its directory if necessary. disk may be nil.
func openSnapshots(dir string, disk DiskFSM, logger hclog.Logger) (snapshots, error) {
	kept := snapshotsKept
	if disk != nil {
		kept = 1 // a second snapshot could be another full copy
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
	live  *liveState // set when streaming a DiskFSM's current state
}

// syncEvery is how many snapshot bytes are written between syncs. Raft syncs only at
// the end, and flushing a whole snapshot would stall every log on the disk.
const syncEvery = 4 << 20

// Create implements raft.SnapshotStore.
func (s snapshots) Create(version raft.SnapshotVersion, index, term uint64, members raft.Configuration,
	membersIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	sink, err := s.FileSnapshotStore.Create(version, index, term, members, membersIndex, trans)
	if err != nil {
		return nil, err
	}
	return &syncingSink{SnapshotSink: sink, path: filepath.Join(s.dir, "snapshots", sink.ID()+".tmp", "state.bin")}, nil
}

// syncingSink periodically syncs a snapshot file while it is being written.
type syncingSink struct {
	raft.SnapshotSink
	path     string
	unsynced int
}

// Write implements io.Writer.
func (s *syncingSink) Write(p []byte) (int, error) {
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

// Open implements raft.SnapshotStore. For a marker it streams the current state, which
// may be ahead of the marker's index.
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

// newest returns the newest snapshot's metadata, or nil.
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

// covered returns the newest snapshot's index, or 0.
func (s snapshots) covered() (uint64, error) {
	meta, err := s.newest()
	if err != nil || meta == nil {
		return 0, err
	}
	return meta.Index, nil
}

// checkStored detects damage that Raft handles badly. It would silently replace an
// unreadable snapshot with an older one, and panic on a gap between the snapshot and
// the log.
func checkStored(logs raft.LogStore, snaps snapshots) error {
	var covered uint64
	meta, err := snaps.newest()
	if err != nil {
		return err
	}
	if meta != nil {
		// Open verifies the checksum of the whole file.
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
