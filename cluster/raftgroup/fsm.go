package raftgroup

import (
	"fmt"
	"io"
	"sync"

	"github.com/hashicorp/raft"
)

// applyProgress tracks the last entry that the FSM has applied. Raft's own applied
// index also counts entries that are merely queued for it.
type applyProgress struct {
	mu      sync.Mutex
	applied Index
	bytes   int64         // applied since the last snapshot
	count   uint64        // entries applied since the last snapshot
	changed chan struct{} // closed and replaced when applied moves
}

func newApplyProgress(applied Index) *applyProgress {
	return &applyProgress{applied: applied, changed: make(chan struct{})}
}

// advance records newly applied entries up to index and wakes all waiters.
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

// sinceSnapshot returns how much was applied since the last snapshot started.
func (t *applyProgress) sinceSnapshot() (entries uint64, bytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.count, t.bytes
}

// resetCounts resets the counters after a snapshot.
func (t *applyProgress) resetCounts() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.count, t.bytes = 0, 0
}

// fsmAdapter adapts an FSM to raft.FSM.
type fsmAdapter struct {
	*applyProgress
	fsm FSM
}

var _ raft.ConfigurationStore = (*fsmAdapter)(nil)

func newFSMAdapter(fsm FSM) *fsmAdapter { return &fsmAdapter{newApplyProgress(0), fsm} }

// Apply implements raft.FSM.
func (b *fsmAdapter) Apply(l *raft.Log) any {
	result := b.fsm.Apply(Index(l.Index), l.Data)
	b.advance(Index(l.Index), 1, int64(len(l.Data)))
	return result
}

// StoreConfiguration implements raft.ConfigurationStore. The FSM ignores
// configurations, but Raft refuses to snapshot until the state machine has seen the
// latest one.
func (b *fsmAdapter) StoreConfiguration(index uint64, _ raft.Configuration) {
	b.advance(Index(index), 1, 0)
}

// Snapshot implements raft.FSM.
func (b *fsmAdapter) Snapshot() (raft.FSMSnapshot, error) {
	s, err := b.fsm.Snapshot()
	if err != nil {
		return nil, fmt.Errorf("capture state: %w", err)
	}
	b.resetCounts()
	return &persister{s}, nil
}

// Restore implements raft.FSM.
func (b *fsmAdapter) Restore(r io.ReadCloser) error {
	defer r.Close()
	s, err := unwrapSnapshot(r)
	if err != nil {
		return err
	}
	if err := b.fsm.Restore(s.index, r); err != nil {
		return fmt.Errorf("restore state at %d: %w", s.index, err)
	}
	b.resetCounts()
	b.advance(s.index, 0, 0)
	return nil
}

// unwrapSnapshot extracts our snapshotReader from Raft's byte-counting wrapper.
func unwrapSnapshot(r io.ReadCloser) (*snapshotReader, error) {
	for {
		switch v := r.(type) {
		case *snapshotReader:
			return v, nil
		case raft.ReadCloserWrapper:
			r = v.WrappedReadCloser()
		default:
			return nil, fmt.Errorf("restore state: unexpected snapshot reader %T", r)
		}
	}
}

// persister adapts a Snapshot to raft.FSMSnapshot.
type persister struct {
	Snapshot
}

var _ raft.FSMSnapshot = (*persister)(nil)

// Persist implements raft.FSMSnapshot. Raft cancels or closes the sink itself.
func (p *persister) Persist(sink raft.SnapshotSink) error {
	if err := p.Write(sink); err != nil {
		return fmt.Errorf("write state: %w", err)
	}
	return nil
}
