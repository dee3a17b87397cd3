package cluster

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/cluster/state"
)

// fsm applies committed commands to the state. They come from Raft on voters and
// standbys, and from the feed on observers. A node that changes roles receives some
// commands from both, so fsm tracks its log position and skips duplicates.
type fsm struct {
	store *state.Store
	copy  *localState
	log   zerolog.Logger

	// apply serializes the two sources.
	apply sync.Mutex

	// halted is set by an unreadable snapshot. Each request with a token reads it.
	halted atomic.Pointer[error]

	mu       sync.Mutex
	position state.Index           // Last applied index.
	changed  chan struct{}         // Closed and replaced when position moves.
	recent   [viewsKept]hashedView // By index.
}

var (
	_ raftlog.FSM      = (*fsm)(nil)
	_ raftgroup.Hasher = (*fsm)(nil)
)

// viewsKept is how many recent views Hash can use. They share most of their memory.
const viewsKept = 64

// hashedView hashes a view when it is first asked to.
type hashedView struct {
	view *state.View
	hash func() uint64
}

// applied is the value that Apply returns to the proposer.
type applied struct {
	result *clusterpb.Result
	err    error
}

// newFSM loads the local copy of the state, so that the node can serve before it
// reaches a peer.
func newFSM(dir string, log zerolog.Logger) (*fsm, error) {
	m := &fsm{store: state.New(), log: log, changed: make(chan struct{})}
	c, position, err := openLocalState(dir, m.store, log)
	if err != nil {
		return nil, err
	}
	m.copy = c
	m.advance(position)
	return m, nil
}

// View returns the state after the last command.
func (m *fsm) View() *state.View { return m.store.View() }

// Halted returns the reason the node stopped applying the log, or nil.
func (m *fsm) Halted() error {
	if err := m.store.Halted(); err != nil {
		return err
	}
	if err := m.halted.Load(); err != nil {
		return *err
	}
	return nil
}

// Position returns the last applied index and a channel that is closed when it changes.
func (m *fsm) Position() (state.Index, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.position, m.changed
}

// Applied implements raftgroup.Hasher.
func (m *fsm) Applied() raftgroup.Index { return raftgroup.Index(m.View().Index()) }

// Hash implements raftgroup.Hasher.
func (m *fsm) Hash(index raftgroup.Index) (uint64, bool) {
	m.mu.Lock()
	slot := m.recent[index%viewsKept]
	m.mu.Unlock()
	if slot.view == nil || slot.view.Index() != state.Index(index) {
		return 0, false
	}
	return slot.hash(), true
}

// Apply implements raftlog.FSM.
func (m *fsm) Apply(index raftgroup.Index, data []byte) any {
	m.apply.Lock()
	defer m.apply.Unlock()
	i := state.Index(index)
	if position, _ := m.Position(); i <= position {
		return applied{err: fmt.Errorf("apply command %d: %w", i, state.ErrIndex)}
	}
	if err := m.Halted(); err != nil {
		return applied{err: err}
	}
	result, err := m.store.Apply(i, data)
	switch {
	case errors.Is(err, state.ErrIndex):
		// A snapshot's state may be ahead of the index it was taken at.
	case err != nil:
		m.log.Error().Err(err).Uint64("index", uint64(i)).Msg("state machine halted")
		return applied{err: err}
	default:
		m.copy.append(i, data, m.store.View())
	}
	m.advance(i)
	return applied{result: result, err: err}
}

// skipTo advances the position past log entries that are not commands.
func (m *fsm) skipTo(index state.Index) {
	m.apply.Lock()
	defer m.apply.Unlock()
	if position, _ := m.Position(); index > position && m.Halted() == nil {
		m.advance(index)
	}
}

// Snapshot implements raftlog.FSM. It fails when halted, because the snapshot would
// omit the commands that could not be applied.
func (m *fsm) Snapshot() (raftlog.Snapshot, error) {
	if err := m.Halted(); err != nil {
		return nil, fmt.Errorf("capture state: %w", err)
	}
	return viewSnapshot{m.View()}, nil
}

// Restore implements raftlog.FSM. It ignores a snapshot that is older than the state.
func (m *fsm) Restore(index raftgroup.Index, r io.Reader) error {
	m.apply.Lock()
	defer m.apply.Unlock()
	if position, _ := m.Position(); state.Index(index) <= position && position > 0 {
		return nil
	}
	err := m.restoreLocked(state.Index(index), r)
	if errors.Is(err, state.ErrTooNew) {
		// An error would make Raft exit the process. Stay up and serve reads instead.
		m.log.Error().Err(err).Uint64("index", uint64(index)).Msg("state machine halted")
		m.halted.Store(&err)
		return nil
	}
	return err
}

// replace installs a snapshot regardless of the current position. It is needed after a
// recovery rewrites the log's history.
func (m *fsm) replace(index state.Index, r io.Reader) error {
	m.apply.Lock()
	defer m.apply.Unlock()
	return m.restoreLocked(index, r)
}

func (m *fsm) restoreLocked(index state.Index, r io.Reader) error {
	if err := m.store.Restore(r); err != nil {
		return fmt.Errorf("restore state at %d: %w", index, err)
	}
	view := m.View()
	index = max(index, view.Index())
	m.copy.rewrite(index, view)
	m.halted.Store(nil)
	m.mu.Lock()
	clear(m.recent[:])
	m.mu.Unlock()
	m.advance(index)
	return nil
}

// advance sets the position and wakes all waiters.
func (m *fsm) advance(index state.Index) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.position = index
	view := m.View()
	if slot := &m.recent[view.Index()%viewsKept]; slot.view != view {
		*slot = hashedView{view, sync.OnceValue(func() uint64 { return xxhash.Sum64String(view.Hash()) })}
	}
	close(m.changed)
	m.changed = make(chan struct{})
}

// sync makes the local copy durable.
func (m *fsm) sync() {
	m.apply.Lock()
	defer m.apply.Unlock()
	m.copy.sync()
}

// Close flushes and closes the local copy.
func (m *fsm) Close() error {
	m.apply.Lock()
	defer m.apply.Unlock()
	return m.copy.Close()
}

// viewSnapshot adapts a view to raftlog.Snapshot. Views are immutable, so there is
// nothing to copy or release.
type viewSnapshot struct{ view *state.View }

var _ raftlog.Snapshot = viewSnapshot{}

func (s viewSnapshot) Write(w io.Writer) error { return s.view.Snapshot(w) }

func (s viewSnapshot) Release() {}
