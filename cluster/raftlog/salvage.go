package raftlog

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/covey-dev/covey/internal/boltfile"
	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/internal/integrity"
	"github.com/covey-dev/covey/internal/logadapt"
)

// SalvageConfig configures Salvage.
type SalvageConfig struct {
	Config
	FSM    FSM // nil if DiskFSM is set
	Self   raft.Server
	Backup string // must not exist
	DryRun bool
	SkipTo func(known uint64) uint64 // as in raftgroup.RecoverConfig
}

// Salvaged describes what is left of a damaged group.
type Salvaged struct {
	// Damage names the file.
	Damage string
	// Kept is the last entry that survives. Written is the last one that the group had
	// stored, or 0 if that is unknown. Not every entry is a write by a user.
	Kept, Written Index
}

// Salvage rebuilds the damaged directory of a cluster's only node, after copying it to
// cfg.Backup. It keeps the state machine, which has applied the log up to the given index,
// and all later entries up to the first unreadable one. A dry run applies them to an FSM,
// but not to a DiskFSM. Salvage may be repeated after a crash.
func Salvage(ctx context.Context, cfg SalvageConfig, applied Index, cause error) (*Salvaged, error) {
	var old mark
	cfg.MarkFile = MarkPath(cfg.MarkFile, cfg.Dir)
	if data, err := integrity.ReadFile(cfg.MarkFile); err == nil {
		_, _ = binary.Decode(data, binary.LittleEndian, &old) // the checksum has matched
	}
	s := &Salvaged{Damage: cause.Error(), Kept: applied, Written: Index(max(old.Last, old.Snapshot))}
	if !cfg.DryRun {
		if err := errors.Join(os.MkdirAll(cfg.Dir, 0o700), CopyDir(ctx, cfg.Dir, cfg.Backup)); err != nil {
			return nil, fmt.Errorf("back up %s: %w", cfg.Dir, err)
		}
	}
	replay := s.replaySegments
	if cfg.FSM != nil {
		replay = s.replayFile
	}
	err := replay(&cfg)
	if err == nil && !cfg.DryRun {
		err = cfg.rebuild(old, uint64(max(s.Kept, s.Written, 1)))
	}
	if err != nil {
		return nil, fmt.Errorf("salvage %s: %w", cfg.Dir, err)
	}
	return s, nil
}

// restoreSnapshot advances an FSM to the newest intact snapshot.
func (s *Salvaged) restoreSnapshot(cfg *SalvageConfig) error {
	snaps, err := openSnapshots(cfg.Dir, nil, logadapt.NewHCLog(cfg.Logger, "raft-snapshot"))
	if err != nil {
		return err
	}
	all, err := snaps.List()
	for _, meta := range all {
		if Index(meta.Index) <= s.Kept {
			continue
		}
		if _, r, err := snaps.openChecked(meta.ID); err == nil {
			s.Kept = Index(meta.Index)
			return errors.Join(cfg.FSM.Restore(s.Kept, r), r.Close())
		}
	}
	return err
}

// replayFile applies the snapshot and the entries in logFile that continue an FSM's state.
func (s *Salvaged) replayFile(cfg *SalvageConfig) error {
	if err := s.restoreSnapshot(cfg); err != nil {
		return err
	}
	l := &boltLog{path: filepath.Join(cfg.Dir, logFile)}
	err := boltfile.Verify(l.path, nil)
	if err == nil {
		err = boltfile.Guard(l.path, func() (err error) {
			if l.db, err = openFile(cfg.Dir); err == nil {
				l.last, err = l.db.LastIndex()
			}
			return err
		})
	}
	if l.db != nil {
		defer l.db.Close()
	}
	for err == nil && uint64(s.Kept) < l.last {
		var e raft.Log
		if err = l.GetLog(uint64(s.Kept+1), &e); err != nil {
			break
		}
		s.Kept++
		if e.Type == raft.LogCommand {
			cfg.FSM.Apply(s.Kept, e.Data)
		}
	}
	if errors.Is(err, integrity.ErrDamaged) {
		return nil // keep what came before
	}
	return err
}

// replaySegments applies the entries that continue a DiskFSM's state. It searches for each
// by its index, so damage in earlier entries does not hide it.
func (s *Salvaged) replaySegments(cfg *SalvageConfig) error {
	s.Kept = cfg.skipToSnapshot(s.Kept)
	names, err := fs.Glob(os.DirFS(cfg.Dir), entriesDir+"/*.log")
	for _, name := range names {
		data, _ := os.ReadFile(filepath.Join(cfg.Dir, name)) // use as much as is readable
		for err == nil && len(data) > frameSize {
			at := bytes.Index(data[frameSize:], binary.LittleEndian.AppendUint64(nil, uint64(s.Kept+1)))
			if at < 0 {
				break
			}
			var e raft.Log
			size, ok := decodeEntry(data[at:], &e)
			data = data[at+max(size, 1):]
			if !ok {
				continue
			}
			s.Kept++
			if e.Type == raft.LogCommand && !cfg.DryRun {
				_, err = cfg.DiskFSM.Apply([]Entry{{Index: s.Kept, Data: e.Data}})
			}
		}
	}
	return err
}

// skipToSnapshot advances applied past compacted entries that held no commands.
func (c *SalvageConfig) skipToSnapshot(applied Index) Index {
	snaps, err := openSnapshots(c.Dir, nil, logadapt.NewHCLog(c.Logger, "raft-snapshot"))
	if err != nil {
		return applied
	}
	all, _ := snaps.List()
	for _, meta := range all {
		if _, r, err := snaps.openChecked(meta.ID); err == nil {
			if kind, index, _ := readHeader(r); kind == markedState && index <= applied {
				applied = max(applied, Index(meta.Index))
			}
			_ = r.Close()
		}
	}
	return applied
}

// Adopt creates a group around a DiskFSM's existing state, with self as its only voter. It
// replaces any log in the directory, and may be repeated after a crash.
func Adopt(cfg Config, self raft.Server) error {
	cfg.MarkFile = MarkPath(cfg.MarkFile, cfg.Dir)
	c := SalvageConfig{Config: cfg, Self: self}
	return c.rebuild(mark{}, uint64(max(cfg.DiskFSM.Applied(), 1)))
}

// rebuild replaces the log with one snapshot of the state machine.
func (c *SalvageConfig) rebuild(old mark, index uint64) error {
	var fsm raft.FSM = NewAdapter(c.FSM)
	if c.DiskFSM != nil {
		fsm = NewDiskAdapter(c.DiskFSM, nil)
	}
	state, err := fsm.Snapshot()
	if err != nil {
		return err
	}
	defer state.Release()
	if c.SkipTo != nil {
		index = c.SkipTo(index)
	}
	old.Phase = discarded
	if err := integrity.WriteFile(c.MarkFile, old.encode()); err != nil {
		return err
	}
	if err := errors.Join(filetree.Remove(filepath.Join(c.Dir, entriesDir)), filetree.Remove(filepath.Join(c.Dir, snapshotsDir))); err != nil {
		return err
	}
	snaps, err := openSnapshots(c.Dir, c.DiskFSM, logadapt.NewHCLog(c.Logger, "raft-snapshot"))
	if err != nil {
		return err
	}
	const term = 1 // no other node remembers a later one
	alone := raft.Configuration{Servers: []raft.Server{c.Self}}
	if err := snaps.store(&raft.SnapshotMeta{Index: index, Term: term, Configuration: alone, ConfigurationIndex: 1}, state); err != nil {
		return err
	}
	if err := integrity.WriteFile(c.MarkFile, mark{Snapshot: index, RemovedIn: term}.encode()); err != nil {
		return err
	}
	store, err := Open(c.Config)
	if err != nil {
		return err
	}
	return store.Close()
}
