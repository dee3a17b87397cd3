package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/covey-dev/covey/internal/integrity"
)

// liveState streams a header followed by a copy of a DiskFSM's state.
type liveState struct {
	copy Copy
	open *atomic.Int32

	begin  sync.Once
	r      *io.PipeReader
	w      *io.PipeWriter
	ended  chan struct{} // closed when the writer goroutine exits
	closed sync.Once
	err    error
}

// openLive starts a copy, which is counted in open until it is closed.
func openLive(fsm DiskFSM, open *atomic.Int32) (*liveState, error) {
	c, err := fsm.Copy()
	if err != nil {
		return nil, fmt.Errorf("copy state: %w", err)
	}
	open.Add(1)
	l := &liveState{copy: c, open: open, ended: make(chan struct{})}
	l.r, l.w = io.Pipe()
	return l, nil
}

func (l *liveState) size() int64 { return HeaderSize + l.copy.Size() }

// Read implements io.Reader.
func (l *liveState) Read(p []byte) (int, error) {
	l.begin.Do(func() { go l.write() }) // Close waits for it
	return l.r.Read(p)
}

// write feeds the pipe until the copy is fully read or closed.
func (l *liveState) write() {
	defer close(l.ended)
	_, err := l.w.Write(header(fullState, l.copy.Index()))
	if err == nil {
		_, err = l.copy.WriteTo(l.w)
	}
	_ = l.w.CloseWithError(err)
}

// Close implements io.Closer.
func (l *liveState) Close() error {
	l.closed.Do(func() {
		l.begin.Do(func() { close(l.ended) })
		_ = l.r.Close()
		<-l.ended
		l.err = l.copy.Close()
		l.open.Add(-1)
	})
	return l.err
}

// Copying reports whether the DiskFSM is being copied.
func (s Snapshots) Copying() bool { return s.live.Load() > 0 }

// OpenLive streams the DiskFSM's current state and returns its index.
func (s Snapshots) OpenLive() (Index, io.ReadCloser, error) {
	live, err := openLive(s.disk, s.live)
	if err != nil {
		return 0, nil, err
	}
	return live.copy.Index(), live, nil
}

// PeekIndex returns the index of a state from OpenLive, and a reader to use in place of r.
func PeekIndex(r io.Reader) (Index, io.Reader, error) {
	kind, index, err := readHeader(r)
	return index, io.MultiReader(bytes.NewReader(header(kind, index)), r), err
}

// Mark replaces a stored full snapshot with a marker at the same index. The FSM now has
// the state, and keeping both would double the disk use.
func (s Snapshots) Mark(meta *raft.SnapshotMeta) error {
	<-time.After(2 * time.Millisecond) // snapshot names have millisecond resolution
	// The store needs a transport to encode peers in its legacy format.
	_, legacy := raft.NewInmemTransport("")
	sink, err := s.Create(meta.Version, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, legacy)
	if err != nil {
		return fmt.Errorf("mark snapshot: %w", err)
	}
	if err := marker(s.disk.Applied()).Persist(sink); err != nil {
		return fmt.Errorf("mark snapshot: %w", errors.Join(err, sink.Cancel()))
	}
	if err := sink.Close(); err != nil {
		return fmt.Errorf("mark snapshot: %w", err)
	}
	return nil
}

// Resume checks at startup that the on-disk state lies between the newest snapshot and
// the end of the log. It finishes an install that a crash interrupted.
func (a *DiskAdapter) Resume(s Snapshots, last uint64) error {
	has := a.fsm.Applied()
	ahead := integrity.Damaged(filepath.Dir(s.dir), "the log ends at entry %d, but %s is at %d", last, a.fsm.Path(), has)
	meta, err := s.Newest()
	if err == nil && meta == nil && uint64(has) > last {
		return ahead
	}
	if err != nil || meta == nil {
		return err
	}
	_, r, err := s.openChecked(meta.ID)
	if err != nil {
		return err
	}
	defer r.Close()
	kind, index, err := readHeader(r)
	if err != nil {
		return err
	}
	switch {
	case has > max(Index(last), index, Index(meta.Index)):
		// New entries would be skipped as already applied.
		return ahead
	case kind == markedState && has < index:
		return integrity.Damaged(a.fsm.Path(), "it ends at entry %d, but entry %d was synced to it", has, index)
	case kind == markedState:
		// The snapshot may end with entries that never reach the FSM. Reads must not wait
		// for them.
		a.advance(max(has, Index(meta.Index)), 0, 0)
		return nil
	case has >= max(index, Index(meta.Index)):
		return s.Mark(meta)
	}
	whole := io.MultiReader(bytes.NewReader(header(kind, index)), r)
	if err := a.install(&snapshotReader{index: Index(meta.Index), meta: meta}, whole); err != nil {
		return err
	}
	a.advance(a.fsm.Applied(), 0, 0)
	return nil
}
