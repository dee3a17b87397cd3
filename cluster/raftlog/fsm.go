package raftlog

import (
	"fmt"
	"io"
	"sync"

	"github.com/hashicorp/raft"
)

// Index is a position in a group's log. The first entry has index 1.
type Index uint64

// Entry is a committed command.
type Entry struct {
	Index Index
	Data  []byte
}

// FSM is a replicated state machine. Its methods are never called concurrently.
type FSM interface {
	// Apply applies a committed entry and returns the result for the proposer. It must
	// be deterministic. It may retain data but must not modify it.
	Apply(index Index, data []byte) any
	// Snapshot captures the state. It blocks Apply, so it must be fast.
	Snapshot() (Snapshot, error)
	// Restore replaces the state with a snapshot that covers all entries up to and
	// including index.
	Restore(index Index, r io.Reader) error
}

// Snapshot is a point-in-time state. Write runs concurrently with Apply.
type Snapshot interface {
	// Write streams the state. It may be called once.
	Write(w io.Writer) error
	// Release is called exactly once, after Write or instead of it.
	Release()
}

// Progress tracks the last entry that the FSM has applied. Raft's own applied
// index also counts entries that are merely queued for it.
type Progress struct {
	mu      sync.Mutex
	applied Index
	bytes   int64         // applied since the last snapshot
	count   uint64        // entries applied since the last snapshot
	changed chan struct{} // closed and replaced when applied moves
}

func newProgress(applied Index) *Progress {
	return &Progress{applied: applied, changed: make(chan struct{})}
}

// advance records newly applied entries up to index and wakes all waiters.
func (p *Progress) advance(index Index, entries uint64, size int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.applied = index
	p.bytes += size
	p.count += entries
	close(p.changed)
	p.changed = make(chan struct{})
}

// Applied returns the applied index and a channel that is closed when it moves.
func (p *Progress) Applied() (Index, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.applied, p.changed
}

// SinceSnapshot returns how much was applied since the last snapshot started.
func (p *Progress) SinceSnapshot() (entries uint64, bytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.count, p.bytes
}

// resetCounts resets the counters after a snapshot.
func (p *Progress) resetCounts() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.count = 0
	p.bytes = 0
}

// Adapter adapts an FSM to raft.FSM.
type Adapter struct {
	*Progress
	fsm FSM
}

var _ raft.ConfigurationStore = (*Adapter)(nil)

// NewAdapter returns an adapter for an empty FSM.
func NewAdapter(fsm FSM) *Adapter { return &Adapter{newProgress(0), fsm} }

// Apply implements raft.FSM.
func (a *Adapter) Apply(l *raft.Log) any {
	result := a.fsm.Apply(Index(l.Index), l.Data)
	a.advance(Index(l.Index), 1, int64(len(l.Data)))
	return result
}

// StoreConfiguration implements raft.ConfigurationStore. The FSM ignores
// configurations, but Raft refuses to snapshot until the state machine has seen the
// latest one.
func (a *Adapter) StoreConfiguration(index uint64, _ raft.Configuration) {
	a.advance(Index(index), 1, 0)
}

// Snapshot implements raft.FSM.
func (a *Adapter) Snapshot() (raft.FSMSnapshot, error) {
	s, err := a.fsm.Snapshot()
	if err != nil {
		return nil, fmt.Errorf("capture state: %w", err)
	}
	a.resetCounts()
	return &persister{s}, nil
}

// Restore implements raft.FSM.
func (a *Adapter) Restore(r io.ReadCloser) error {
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
