package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/internal/backoff"
)

// ReadIndex waits until the local FSM reflects every proposal that completed before the
// call, which makes a subsequent read linearizable. It works only on the leader, which
// confirms its leadership with a majority instead of writing to the log.
func (g *Group) ReadIndex(ctx context.Context) (Index, error) {
	index, err := g.readIndex(ctx)
	if err != nil {
		return 0, fmt.Errorf("read index of %s: %w", g.cfg.Name, err)
	}
	return index, nil
}

// ConfirmLeadership is like ReadIndex for a state that is read only on the leader. It does not wait
// for this leader's own entries to be applied, because until then no one can know of them.
func (g *Group) ConfirmLeadership(ctx context.Context) error {
	term := g.raft.CurrentTerm()
	if g.caughtUp.Load() != term || !g.IsLeader() {
		_, err := g.ReadIndex(ctx)
		return err
	}
	if slices.Equal(g.Voters(), []NodeID{g.cfg.ID}) && g.IsLeader() && g.raft.CurrentTerm() == term { // there is nobody to ask
		return ctx.Err()
	}
	return g.await(ctx, g.reads, unchanged, func() error { return g.confirmLeadership(term) })
}

// readIndex reads the commit index before confirming leadership. In the opposite order,
// a new leader could commit entries in between.
func (g *Group) readIndex(ctx context.Context) (Index, error) {
	if g.raft.State() != raft.Leader {
		return 0, g.notLeader()
	}
	commit := Index(0)
	term := g.raft.CurrentTerm()
	err := g.await(ctx, g.reads, unchanged, func() error {
		// A new leader's commit index is stale until it commits an entry in its own
		// term.
		if !g.committedInTerm() {
			if err := g.raft.Barrier(g.cfg.Timings.Election).Error(); err != nil {
				return g.classifyRead(err)
			}
		}
		commit = Index(g.raft.CommitIndex())
		return g.confirmLeadership(term)
	})
	if err != nil {
		return 0, err
	}
	if err := g.waitApplied(ctx, commit); err != nil {
		return 0, err
	}
	g.caughtUp.Store(term)
	return commit, nil
}

// confirmLeadership waits until most voters have accepted a request that began after the call
// (Ongaro's dissertation, section 6.4). Without them, it fails when the leader's lease ends.
//
// Raft's VerifyLeader is no proof: it also counts standbys, and responses to earlier requests
// (https://github.com/hashicorp/raft/issues/603). It also waits for the disks, in the main loops of
// both sides. See TestStandbyCannotConfirmALeader, TestResponseToAnEarlierRequestConfirmsNoRead
// and TestReadDoesNotWaitForADisk.
func (g *Group) confirmLeadership(term uint64) error {
	read := g.transport.acks.next()
	for _, id := range g.Voters() {
		if id != g.cfg.ID {
			g.requestAck(id)
		}
	}
	for {
		confirmed, changed := g.transport.acks.majority(read, g.cfg.ID, g.Voters())
		if g.raft.State() != raft.Leader || g.raft.CurrentTerm() != term {
			return g.notLeader()
		}
		if confirmed {
			return nil
		}
		select {
		case <-changed:
		case <-time.After(outageCheck):
		}
	}
}

// requestAck sends a voter a heartbeat that begins after the call. It does not block. Reads that
// arrive while one heartbeat is on its way share the next.
func (g *Group) requestAck(id NodeID) {
	t := g.transport
	t.acks.request(id, func() {
		req := &raft.AppendEntriesRequest{
			RPCHeader: raft.RPCHeader{
				ProtocolVersion: raft.ProtocolVersionMax,
				ID:              []byte(g.cfg.ID),
				Addr:            t.EncodePeer(raft.ServerID(g.cfg.ID), t.LocalAddr()),
			},
			Term: g.raft.CurrentTerm(),
			//lint:ignore SA1019 the marker needs a field that Raft no longer reads
			Leader: []byte(readMarker),
		}
		err := t.AppendEntries(raft.ServerID(id), raft.ServerAddress(g.server(id).Addr), req, &raft.AppendEntriesResponse{})
		if err != nil {
			// Raft's own heartbeats confirm reads too. Do not dial a dead voter for each read.
			backoff.Sleep(t.stream.ctx, outageCheck)
		}
	})
}

// classifyRead is like classify for reads, whose outcome is never ambiguous.
func (g *Group) classifyRead(err error) error {
	g.exitIfTransferIsStuck(err)
	switch {
	case errors.Is(err, raft.ErrRaftShutdown):
		return ErrClosed
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return errOverloaded
	default:
		return g.notLeader()
	}
}

// committedInTerm reports whether the latest committed entry is from the current term.
// If the entry was compacted it returns false, which costs one barrier.
func (g *Group) committedInTerm() bool {
	var l raft.Log
	if err := g.store.GetLog(g.raft.CommitIndex(), &l); err != nil {
		return false
	}
	return l.Term == g.raft.CurrentTerm()
}

// waitApplied waits until the FSM has seen every command up to index. Entries
// without a command, such as a new leader's first, never reach it.
func (g *Group) waitApplied(ctx context.Context, index Index) error {
	target := index
	for {
		applied, changed := g.applyProgress.Applied()
		target = g.lastSeen(applied, target)
		if applied >= target {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		case <-g.closing:
			return ErrClosed
		}
	}
}

// lastSeen returns the last entry in (applied, index] that reaches the FSM, or
// applied if there is none.
func (g *Group) lastSeen(applied, index Index) Index {
	for i := index; i > applied; i-- {
		var l raft.Log
		if err := g.store.GetLog(uint64(i), &l); err != nil {
			// The entry was compacted, so the FSM is already past it.
			return i
		}
		if l.Type == raft.LogCommand || l.Type == raft.LogConfiguration {
			return i
		}
	}
	return applied
}

// WaitApplied waits until this node's FSM has seen every entry up to index, which
// must have been committed. A follower uses it to read its leader's write.
func (g *Group) WaitApplied(ctx context.Context, index Index) error {
	for {
		applied, changed := g.applyProgress.Applied()
		if applied >= index || Index(g.raft.CommitIndex()) >= index && g.lastSeen(applied, index) <= applied {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("wait for entry %d of %s: %w", index, g.cfg.Name, ctx.Err())
		case <-g.closing:
			return ErrClosed
		}
	}
}

// Applied returns the last index that the local FSM has applied.
func (g *Group) Applied() Index {
	applied, _ := g.applyProgress.Applied()
	return applied
}

// Batch is a contiguous range of the log.
type Batch struct {
	// Entries are the commands in (after, Through], in order. Their data is shared and
	// must not be modified.
	Entries []raftlog.Entry
	// Through is the last index covered, including entries that are not commands. Pass
	// it as after in the next call.
	Through Index
	// SnapshotNeeded means that the requested entries were compacted. Call OpenSnapshot
	// and continue from its index.
	SnapshotNeeded bool
}

// Follow long-polls for committed commands after the given index. If ctx is done before
// there are any, it returns an empty batch and no error. It works on any member, with
// or without a quorum, and returns only commands that the local FSM has applied. A
// batch holds up to maxBytes of data, or one larger entry.
func (g *Group) Follow(ctx context.Context, after Index, maxBytes int) (Batch, error) {
	for {
		applied, changed := g.applyProgress.Applied()
		if applied > after {
			batch, err := g.read(after, applied, maxBytes)
			if err != nil {
				return Batch{}, fmt.Errorf("follow %s: %w", g.cfg.Name, err)
			}
			return batch, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return Batch{Through: after}, nil
		case <-g.closing:
			return Batch{}, fmt.Errorf("follow %s: %w", g.cfg.Name, ErrClosed)
		}
	}
}

// read collects commands up to maxBytes. Other entries still advance Through, so that
// the caller does not request them again.
func (g *Group) read(after, through Index, maxBytes int) (Batch, error) {
	if uint64(after) < g.file.Covered() {
		if outdated, err := g.outdatedLog(); outdated || err != nil {
			return Batch{Through: after, SnapshotNeeded: true}, nil
		}
	}
	batch := Batch{Through: after}
	bytes := 0
	for i := after + 1; i <= through; i++ {
		var l raft.Log
		err := g.store.GetLog(uint64(i), &l)
		if errors.Is(err, raft.ErrLogNotFound) {
			if batch.Through > after {
				return batch, nil // compacted while reading; the next call reports it
			}
			return Batch{Through: after, SnapshotNeeded: true}, nil
		}
		if err != nil {
			return Batch{}, fmt.Errorf("read entry %d: %w", i, err)
		}
		if l.Type == raft.LogCommand {
			bytes += len(l.Data)
			if bytes > maxBytes && len(batch.Entries) > 0 {
				return batch, nil
			}
			batch.Entries = append(batch.Entries, raftlog.Entry{Index: i, Data: l.Data})
		}
		batch.Through = i
	}
	return batch, nil
}
