package raftgroup

import (
	"fmt"
	"io"
	"sync"

	"github.com/hashicorp/raft"
)

// applyProgress remembers how far the state got, which Raft's own applied index does not
// tell: that one counts what was handed over, not what was done.
type applyProgress struct {
	mu      sync.Mutex
	applied Index
	bytes   int64         // applied since the last snapshot
	count   uint64        // entries applied since the last snapshot
	changed chan struct{} // closed and replaced when applied moves
}

func newTally(applied Index) *applyProgress {
	return &applyProgress{applied: applied, changed: make(chan struct{})}
}

// advance records that the state includes index, with so many entries more, and
// wakes everybody who waits.
func (t *applyProgress) advance(index Index, entries uint64, size int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.applied = index
	t.bytes += size
	t.count += entries
	close(t.changed)
	t.changed = make(chan struct{})
}

// progress returns the applied index and a channel that is closed when it moves.
func (t *applyProgress) progress() (Index, <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.applied, t.changed
}

// sinceSnapshot returns what gathered since the last snapshot was started.
func (t *applyProgress) sinceSnapshot() (entries uint64, bytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.count, t.bytes
}

// saved begins to count anew.
func (t *applyProgress) saved() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.count, t.bytes = 0, 0
}

// bridge is Raft's state machine: it passes everything to the injected FSM.
type bridge struct {
	*applyProgress
	fsm FSM
}

var _ raft.ConfigurationStore = (*bridge)(nil)

func newBridge(fsm FSM) *bridge { return &bridge{newTally(0), fsm} }

// Apply implements raft.FSM.
func (b *bridge) Apply(l *raft.Log) any {
	result := b.fsm.Apply(Index(l.Index), l.Data)
	b.advance(Index(l.Index), 1, int64(len(l.Data)))
	return result
}

// StoreConfiguration implements raft.ConfigurationStore. The state does not care,
// but Raft snapshots only what the state machine has seen, and refuses to snapshot
// while the newest entry is a configuration that it has not.
func (b *bridge) StoreConfiguration(index uint64, _ raft.Configuration) {
	b.advance(Index(index), 1, 0)
}

// Snapshot implements raft.FSM.
func (b *bridge) Snapshot() (raft.FSMSnapshot, error) {
	s, err := b.fsm.Snapshot()
	if err != nil {
		return nil, fmt.Errorf("capture state: %w", err)
	}
	b.saved()
	return &persister{s}, nil
}

// Restore implements raft.FSM.
func (b *bridge) Restore(r io.ReadCloser) error {
	defer r.Close()
	s, err := opened(r)
	if err != nil {
		return err
	}
	if err := b.fsm.Restore(s.index, r); err != nil {
		return fmt.Errorf("restore state at %d: %w", s.index, err)
	}
	b.saved()
	b.advance(s.index, 0, 0)
	return nil
}

// opened unwraps the reader that our snapshot store opened; Raft counts bytes
// around it.
func opened(r io.ReadCloser) (*snapshotReader, error) {
	for {
		switch v := r.(type) {
		case *snapshotReader:
			return v, nil
		case raft.ReadCloserWrapper:
			r = v.WrappedReadCloser()
		default:
			return nil, fmt.Errorf("restore state: snapshot of unknown origin %T", r)
		}
	}
}

// persister writes a captured state into Raft's sink.
type persister struct {
	Snapshot
}

var _ raft.FSMSnapshot = (*persister)(nil)

// Persist implements raft.FSMSnapshot. Raft cancels the sink on an error and
// closes it again after success, which does nothing.
func (p *persister) Persist(sink raft.SnapshotSink) error {
	if err := p.Write(sink); err != nil {
		return fmt.Errorf("write state: %w", err)
	}
	return nil
}
