package raftlog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/covey-dev/covey/internal/integrity"
)

// CopyReader streams a header, followed by a copy of a DiskFSM's state.
type CopyReader struct {
	*io.PipeReader
	// Index is the last entry that the copy includes, and Size the length of the stream.
	Index Index
	Size  int64

	writing sync.WaitGroup
	err     error // from closing the copy
}

// OpenCopy starts a copy. It blocks while the state is verified. The caller must close the reader.
func OpenCopy(ctx context.Context, fsm DiskFSM) (*CopyReader, error) {
	state, err := fsm.Copy(ctx)
	if err != nil {
		return nil, fmt.Errorf("copy state: %w", err)
	}
	r, w := io.Pipe()
	c := &CopyReader{PipeReader: r, Index: state.Index(), Size: HeaderSize + state.Size()}
	c.writing.Go(func() { // ends when all is read, or the reader is closed
		_, err := w.Write(header(fullState, state.Index()))
		if err == nil {
			_, err = state.WriteTo(w)
		}
		c.err = state.Close()
		_ = w.CloseWithError(err)
	})
	return c, nil
}

// Close implements io.Closer.
func (c *CopyReader) Close() error {
	_ = c.PipeReader.Close()
	c.writing.Wait()
	return c.err
}

// ReadCopyHeader consumes the header of a CopyReader's stream, and returns the copy's index.
func ReadCopyHeader(r io.Reader) (Index, error) {
	kind, index, err := readHeader(r)
	if err == nil && kind != fullState {
		return 0, errors.New("the snapshot contains no state")
	}
	return index, err
}

// Receive stores the copy that a leader has sent in place of its snapshot at an index. It returns
// the marker to give to Raft as that snapshot. Storing the marker is what commits the copy: Restore
// then installs it, or Resume after a crash. Call Discard once Raft has answered.
func (a *DiskAdapter) Receive(snapshot Index, r io.Reader) (marker []byte, _ error) {
	a.receiving.Lock()
	defer a.receiving.Unlock()
	index, err := ReadCopyHeader(r)
	if err != nil {
		return nil, err
	}
	// The state was copied after the snapshot, which in turn may end with entries that hold no command.
	index = max(index, snapshot)
	err = a.fsm.Receive(index, r)
	a.received = err == nil
	return header(markedState, index), err
}

// Restore implements raft.FSM.
func (a *DiskAdapter) Restore(marker io.ReadCloser) error {
	defer marker.Close()
	a.receiving.Lock()
	defer a.receiving.Unlock()
	_, index, err := readHeader(marker)
	if err != nil || !a.received { // an offline recovery reads this member's own marker
		return err
	}
	a.received = false
	if err := a.fsm.Install(index); err != nil {
		a.halt(fmt.Errorf("install the copy at %d: %w", index, err))
		return a.Err()
	}
	a.resetCounts()
	a.advance(index, 0, 0)
	return nil
}

// Discard deletes a received copy, unless the newest snapshot depends on it.
func (a *DiskAdapter) Discard(s Snapshots) error {
	a.receiving.Lock()
	defer a.receiving.Unlock()
	newest, err := s.newestHeader()
	if err != nil || newest.index > a.fsm.Applied() {
		return err
	}
	a.received = false
	return a.fsm.Discard()
}

// Resume checks at startup that the on-disk state lies between the newest snapshot and the end
// of the log. It installs or deletes a copy that a crash has left.
func (a *DiskAdapter) Resume(s Snapshots, last uint64) error {
	newest, err := s.newestHeader()
	if err != nil {
		return err
	}
	has := a.fsm.Applied()
	switch {
	case has > max(Index(last), newest.index, Index(newest.Index)): // new entries would be skipped as already applied
		return integrity.Damaged(filepath.Dir(s.dir), "the log ends at entry %d, but %s is at %d", last, a.fsm.Path(), has)
	case has < newest.index:
		err = a.fsm.Install(newest.index)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return integrity.Damaged(a.fsm.Path(), "it ends at entry %d, but entry %d was synced to it", has, newest.index)
	}
	if err != nil {
		return err
	}
	// The snapshot may end with entries that never reach the FSM. Reads must not wait for them.
	a.advance(max(a.fsm.Applied(), Index(newest.Index)), 0, 0)
	return a.Discard(s)
}

// snapshotHeader describes a DiskFSM's snapshot. It is zero if there is none.
type snapshotHeader struct {
	raft.SnapshotMeta
	index Index // of the state
}

func (s Snapshots) newestHeader() (h snapshotHeader, _ error) {
	s.reaping.Lock()
	defer s.reaping.Unlock()
	meta, err := s.Newest()
	if err != nil || meta == nil {
		return h, err
	}
	_, r, err := s.openChecked(meta.ID)
	if err != nil {
		return h, err
	}
	defer r.Close()
	h.SnapshotMeta = *meta
	_, h.index, err = readHeader(r)
	return h, err
}
