package raftgroup

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Two stalled transfers of the leadership to one member can leave Raft's "transfer in progress" set for good
// (https://github.com/hashicorp/raft/issues/696). As a leader, that node refuses every write and every
// further transfer, while its heartbeats keep the others from electing another. Only a restart clears it.

// After a transfer has returned, Raft refuses entries until the transfer's last request has ended. A transfer
// counts as stuck once the refusals have lasted for stuckTransferElections election timeouts, and for minStuckTransfer.
const (
	stuckTransferElections = 10
	minStuckTransfer       = 30 * time.Second
)

// transferWatch measures for how long Raft has refused entries because of a transfer. Its zero value is ready.
type transferWatch struct {
	mu      sync.Mutex
	running int       // transfers that have not returned
	term    uint64    // of the first refusal
	since   time.Time // of the first refusal after the last transfer that Raft has accepted, or zero
}

// run makes a transfer. If Raft accepts that, no earlier one was in progress.
func (w *transferWatch) run(transfer func() error) error {
	w.mu.Lock()
	w.running++
	w.mu.Unlock()
	err := transfer()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running--
	if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		w.since = time.Time{}
	}
	return err
}

// refused notes a refusal, and returns how long ago the refusals of this term began.
func (w *transferWatch) refused(term uint64) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.running > 0 {
		return 0
	}
	if w.since.IsZero() || w.term != term {
		w.since = time.Now()
		w.term = term
	}
	return time.Since(w.since)
}

// exitIfTransferIsStuck looks at an error from Raft, and ends the process if a transfer has been in progress for too long.
func (g *Group) exitIfTransferIsStuck(err error) {
	if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		return
	}
	limit := max(minStuckTransfer, stuckTransferElections*g.cfg.Timings.Election)
	if g.transfers.refused(g.raft.CurrentTerm()) > limit {
		g.watch.Fatal(fmt.Errorf("the leader of the %s group has refused writes for %v: %w", g.cfg.Name, limit, err))
	}
}
