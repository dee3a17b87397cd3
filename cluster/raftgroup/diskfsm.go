package raftgroup

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// DiskFSM is replicated state that is on this node's disk already, and may be large: it
// is not read at start, and a snapshot of it only notes how far it is. The whole state
// travels when a member is too far behind for the log, and into backups. Apply and
// Restore are never called at the same time as each other; the rest is, at any time.
type DiskFSM interface {
	// Applied returns the last entry that is in the state.
	Applied() Index
	// Sync returns when all that was applied is on disk. Until then the log keeps it.
	Sync() error
	// Apply applies committed entries in order and returns one result for each, for
	// those who proposed them. An error means that nothing was
	// changed. While the disk is full it is called again with the same entries; any
	// other error halts this member: see ErrHalted.
	Apply(entries []Entry) ([]any, error)
	// Copy begins a consistent copy of the whole state, while entries are applied.
	Copy() (Copy, error)
	// Restore replaces the whole state by a copy, all or nothing, and has Applied
	// return index from then on.
	Restore(index Index, r io.Reader) error
}

// Copy is a DiskFSM's whole state at one moment.
type Copy interface {
	// Index is the last entry that is in it.
	Index() Index
	// Size is exactly how many bytes WriteTo writes.
	Size() int64
	io.WriterTo
	// Close is called exactly once, perhaps without a WriteTo.
	io.Closer
}

// diskBridge is Raft's state machine over a DiskFSM.
type diskBridge struct {
	*applyProgress
	fsm DiskFSM
	// retryUntilSpace repeats a write until there is room for it.
	retryUntilSpace func(write func() error) error
	// mark makes a marker of a snapshot whose state is in the FSM now.
	mark func(*raft.SnapshotMeta) error

	once   sync.Once
	halted chan struct{} // closed after cause is set
	cause  error
}

var _ raft.BatchingFSM = (*diskBridge)(nil)

func newDiskBridge(fsm DiskFSM, insist func(func() error) error, mark func(*raft.SnapshotMeta) error) *diskBridge {
	return &diskBridge{
		applyProgress: newTally(fsm.Applied()), fsm: fsm, retryUntilSpace: insist, mark: mark, halted: make(chan struct{}),
	}
}

// halt ends the applying. What was applied stays good for reads.
func (b *diskBridge) halt(err error) {
	b.once.Do(func() {
		b.cause = fmt.Errorf("%w: %w", ErrHalted, err)
		close(b.halted)
	})
}

// stopped returns why nothing is applied any more, or nil.
func (b *diskBridge) stopped() error {
	select {
	case <-b.halted:
		return b.cause
	default:
		return nil
	}
}

// Apply implements raft.FSM.
func (b *diskBridge) Apply(l *raft.Log) any { return b.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch implements raft.BatchingFSM. After a restart Raft hands over what the state
// has already; nobody waits for those results.
func (b *diskBridge) ApplyBatch(logs []*raft.Log) []any {
	results := make([]any, len(logs))
	entries, places := make([]Entry, 0, len(logs)), make([]int, 0, len(logs))
	known, size := b.fsm.Applied(), 0
	for i, l := range logs {
		if l.Type == raft.LogCommand && Index(l.Index) > known {
			entries, places = append(entries, Entry{Index: Index(l.Index), Data: l.Data}), append(places, i)
		}
		size += len(l.Data)
	}
	var answers []any
	err := b.stopped()
	if err == nil && len(entries) > 0 {
		err = b.retryUntilSpace(func() (err error) {
			answers, err = b.fsm.Apply(entries)
			return err
		})
		if err == nil && len(answers) != len(entries) {
			err = fmt.Errorf("%d entries have %d results", len(entries), len(answers))
		}
		if err != nil {
			b.halt(err)
			err = b.cause
		}
	}
	if err != nil {
		for i := range results {
			results[i] = halted{err}
		}
		return results
	}
	for i, place := range places {
		results[place] = answers[i]
	}
	applied, _ := b.progress()
	b.advance(max(applied, Index(logs[len(logs)-1].Index)), uint64(len(logs)), int64(size))
	return results
}

// halted is what a proposer gets from a member that applies nothing any more.
type halted struct{ error }

// Snapshot implements raft.FSM. The state is on disk, so there is nothing to capture but
// how far it is. A halted member must keep its log.
func (b *diskBridge) Snapshot() (raft.FSMSnapshot, error) {
	if err := b.stopped(); err != nil {
		return nil, err
	}
	applied := b.fsm.Applied()
	if err := b.fsm.Sync(); err != nil {
		return nil, err
	}
	b.saved()
	return marker(applied), nil
}

// Restore implements raft.FSM.
func (b *diskBridge) Restore(r io.ReadCloser) error {
	defer r.Close()
	s, err := opened(r)
	if err != nil {
		return err
	}
	if s.live != nil {
		return nil // this member's own state, as an offline repair reads it
	}
	if err := b.install(s, r); err != nil {
		return err
	}
	b.saved()
	b.advance(b.fsm.Applied(), 0, 0)
	return nil
}

// install puts a state that came from elsewhere into the FSM. It may include more than
// the snapshot says, as it was copied later.
func (b *diskBridge) install(s *snapshotReader, r io.Reader) error {
	kind, index, err := readHeader(r)
	if err == nil && kind != wholeState {
		err = errors.New("it holds no state")
	}
	if err == nil {
		err = b.fsm.Restore(max(index, s.index), r)
	}
	if err != nil {
		return fmt.Errorf("restore state at %d: %w", s.index, err)
	}
	return b.mark(s.meta)
}

// Every stored snapshot of a DiskFSM begins with its kind and the last entry that is in
// the state.
const (
	headerSize = 16
	// markedState is in the FSM; nothing follows.
	markedState = "coveymk1"
	// wholeState follows.
	wholeState = "coveyst1"
)

func header(kind string, index Index) []byte {
	return binary.BigEndian.AppendUint64([]byte(kind), uint64(index))
}

func readHeader(r io.Reader) (kind string, index Index, err error) {
	b := make([]byte, headerSize)
	if _, err := io.ReadFull(r, b); err != nil {
		return "", 0, fmt.Errorf("read snapshot header: %w", err)
	}
	kind = string(b[:8])
	if kind != markedState && kind != wholeState {
		return "", 0, errors.New("read snapshot header: it is not of a state on disk")
	}
	return kind, Index(binary.BigEndian.Uint64(b[8:])), nil
}

// marker is a snapshot that says only what the state on disk includes.
type marker Index

// Persist implements raft.FSMSnapshot.
func (m marker) Persist(sink raft.SnapshotSink) error {
	_, err := sink.Write(header(markedState, Index(m)))
	return err
}

// Release implements raft.FSMSnapshot.
func (marker) Release() {}

// Halted returns why this member applies nothing any more, or nil. It is not ready for
// anything but reads then.
func (g *Group) Halted() error {
	if g.disk == nil {
		return nil
	}
	return g.disk.stopped()
}

// stepDownLoop keeps a halted member from leading: it would accept what it cannot answer. It
// ends with ctx.
func (g *Group) stepDownLoop(ctx context.Context) error {
	if g.disk == nil {
		return nil
	}
	select {
	case <-g.disk.halted:
	case <-ctx.Done():
		return nil
	}
	g.log.Error().Err(g.disk.cause).Msg("member halted")
	tick := time.NewTicker(g.cfg.Timings.Heartbeat)
	defer tick.Stop()
	for {
		if g.IsLeader() {
			// Nobody to hand over to is possible, and then nobody is served.
			if err := g.transfer(ctx, ""); err != nil {
				g.log.Warn().Err(err).Msg("halted member still leads")
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}
