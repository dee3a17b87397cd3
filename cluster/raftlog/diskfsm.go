package raftlog

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/hashicorp/raft"
)

// DiskFSM is a state machine that keeps its own, possibly large, state on disk. It is
// not reloaded at startup, and its snapshots record only the applied index. The full
// state is copied only for backups and for members too far behind to catch up from the
// log.
//
// Install is never called concurrently with Apply, Receive or Discard, nor are the last two with each
// other. The other methods may be called at any time.
type DiskFSM interface {
	// Applied returns the index of the last applied entry.
	Applied() Index
	// Path names the state's file in errors. It must be inside Config.Dir.
	Path() string
	// Verify reads and checks the whole state without blocking Apply.
	Verify(ctx context.Context) error
	// Sync makes all applied entries durable. The log retains them until then.
	Sync() error
	// Apply applies committed entries in order and returns one result per entry. On
	// error it must change nothing. A disk-full error is retried with the same entries;
	// any other error halts this member (see ErrHalted).
	Apply(entries []Entry) ([]any, error)
	// Size returns about how many bytes a copy has. It must not block.
	Size() int64
	// Copy verifies the state and starts a consistent copy, without blocking Apply.
	Copy(ctx context.Context) (Copy, error)
	// Receive durably stores and verifies a copy, whose applied index becomes index. It replaces
	// an earlier one, but not the state. After an error, no copy is left.
	Receive(index Index, r io.Reader) error
	// Install atomically replaces the state with the copy that was received for index, even before a
	// restart. If there is none, the error wraps fs.ErrNotExist.
	Install(index Index) error
	// Discard deletes a received copy, if there is one.
	Discard() error
}

// Copy is a point-in-time copy of a DiskFSM's state.
type Copy interface {
	// Index returns the last entry that the copy includes.
	Index() Index
	// Size returns the exact number of bytes that WriteTo writes.
	Size() int64
	io.WriterTo
	// Close is called exactly once, whether or not WriteTo was called.
	io.Closer
}

// DiskAdapter adapts a DiskFSM to raft.FSM.
type DiskAdapter struct {
	*Progress
	fsm DiskFSM
	// retryUntilSpace retries a write while the disk is full.
	retryUntilSpace func(write func() error) error

	receiving sync.Mutex // held for the fsm's Receive, Install and Discard
	received  bool       // guarded by receiving

	once   sync.Once
	halted chan struct{} // closed after cause is set
	cause  error
}

var _ raft.BatchingFSM = (*DiskAdapter)(nil)

// NewDiskAdapter returns an adapter that passes its writes to retry.
func NewDiskAdapter(fsm DiskFSM, retry func(func() error) error) *DiskAdapter {
	return &DiskAdapter{
		Progress: newProgress(fsm.Applied()), fsm: fsm, retryUntilSpace: retry, halted: make(chan struct{}),
	}
}

// halt stops applying entries. The state remains readable.
func (a *DiskAdapter) halt(err error) {
	a.once.Do(func() {
		a.cause = fmt.Errorf("%w: %w", ErrHalted, err)
		close(a.halted)
	})
}

// Err returns the reason for the halt, or nil.
func (a *DiskAdapter) Err() error {
	select {
	case <-a.halted:
		return a.cause
	default:
		return nil
	}
}

// Apply implements raft.FSM.
func (a *DiskAdapter) Apply(l *raft.Log) any { return a.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch implements raft.BatchingFSM. It skips already applied entries, which Raft
// replays after a restart.
func (a *DiskAdapter) ApplyBatch(logs []*raft.Log) []any {
	results := make([]any, len(logs))
	entries := make([]Entry, 0, len(logs))
	places := make([]int, 0, len(logs))
	known := a.fsm.Applied()
	size := 0
	for i, l := range logs {
		if l.Type == raft.LogCommand && Index(l.Index) > known {
			entries = append(entries, Entry{Index: Index(l.Index), Data: l.Data})
			places = append(places, i)
		}
		size += len(l.Data)
	}
	var responses []any
	err := a.Err()
	if err == nil && len(entries) > 0 {
		err = a.retryUntilSpace(func() (err error) {
			responses, err = a.fsm.Apply(entries)
			return err
		})
		if err == nil && len(responses) != len(entries) {
			err = fmt.Errorf("%d entries produced %d results", len(entries), len(responses))
		}
		if err != nil {
			a.halt(err)
			err = a.cause
		}
	}
	if err != nil {
		for i := range results {
			results[i] = HaltedResult{err}
		}
		return results
	}
	for i, place := range places {
		results[place] = responses[i]
	}
	applied, _ := a.Applied()
	a.advance(max(applied, Index(logs[len(logs)-1].Index)), uint64(len(logs)), int64(size))
	return results
}

// HaltedResult is the result of every proposal on a halted member.
type HaltedResult struct{ Err error }

// Snapshot implements raft.FSM. The state is already on disk, so it records only the
// applied index. It fails on a halted member, which must keep its log.
func (a *DiskAdapter) Snapshot() (raft.FSMSnapshot, error) {
	if err := a.Err(); err != nil {
		return nil, err
	}
	applied := a.fsm.Applied()
	if err := a.fsm.Sync(); err != nil {
		return nil, err
	}
	a.resetCounts()
	return marker(applied), nil
}

// Every stored DiskFSM snapshot starts with a header that holds its kind and applied
// index.
const (
	// HeaderSize is the offset of the state in such a snapshot.
	HeaderSize = 16
	// markedState means that the state is in the FSM and nothing follows the header.
	markedState = "coveymk1"
	// fullState means that the full state follows the header.
	fullState = "coveyst1"
)

func header(kind string, index Index) []byte {
	return binary.BigEndian.AppendUint64([]byte(kind), uint64(index))
}

func readHeader(r io.Reader) (kind string, index Index, err error) {
	b := make([]byte, HeaderSize)
	if _, err := io.ReadFull(r, b); err != nil {
		return "", 0, fmt.Errorf("read snapshot header: %w", err)
	}
	kind = string(b[:8])
	if kind != markedState && kind != fullState {
		return "", 0, errors.New("read snapshot header: not a DiskFSM snapshot")
	}
	return kind, Index(binary.BigEndian.Uint64(b[8:])), nil
}

// marker is a snapshot that holds only the applied index.
type marker Index

// Persist implements raft.FSMSnapshot.
func (m marker) Persist(sink raft.SnapshotSink) error {
	_, err := sink.Write(header(markedState, Index(m)))
	return err
}

// Release implements raft.FSMSnapshot.
func (marker) Release() {}
