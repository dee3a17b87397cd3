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
func (p *applyProgress) advance(index Index, entries uint64, size int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.applied = index
	p.bytes += size
	p.count += entries
	close(p.changed)
	p.changed = make(chan struct{})
}

// progress returns the applied index and a channel that is closed when it moves.
func (p *applyProgress) progress() (Index, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.applied, p.changed
}

// sinceSnapshot returns how much was applied since the last snapshot started.
func (p *applyProgress) sinceSnapshot() (entries uint64, bytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.count, p.bytes
}

// resetCounts resets the counters after a snapshot.
func (p *applyProgress) resetCounts() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.count, p.bytes = 0, 0
}

// fsmAdapter adapts an FSM to raft.FSM.
type fsmAdapter struct {
	*applyProgress
	fsm FSM
}

var _ raft.ConfigurationStore = (*fsmAdapter)(nil)

func newFSMAdapter(fsm FSM) *fsmAdapter { return &fsmAdapter{newApplyProgress(0), fsm} }

// Apply implements raft.FSM.
func (a *fsmAdapter) Apply(l *raft.Log) any {
	result := a.fsm.Apply(Index(l.Index), l.Data)
	a.advance(Index(l.Index), 1, int64(len(l.Data)))
	return result
}

// StoreConfiguration implements raft.ConfigurationStore. The FSM ignores
// configurations, but Raft refuses to snapshot until the state machine has seen the
// latest one.
func (a *fsmAdapter) StoreConfiguration(index uint64, _ raft.Configuration) {
	a.advance(Index(index), 1, 0)
}

// Snapshot implements raft.FSM.
func (a *fsmAdapter) Snapshot() (raft.FSMSnapshot, error) {
	s, err := a.fsm.Snapshot()
	if err != nil {
		return nil, fmt.Errorf("capture state: %w", err)
	}
	a.resetCounts()
	return &persister{s}, nil
}

// Restore implements raft.FSM.
func (a *fsmAdapter) Restore(r io.ReadCloser) error {
	defer r.Close()
	s, err := unwrapSnapshot(r)
	if err != nil {
		return err
	}
	if err := a.fsm.Restore(s.index, r); err != nil {
		return fmt.Errorf("restore state at %d: %w", s.index, err)
	}
	a.resetCounts()
	a.advance(s.index, 0, 0)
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
