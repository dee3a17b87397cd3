package broker

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/internal/rpcerr"
)

// replica is the state as the Raft group applies its log to it.
type replica struct {
	machine *store.Store
	// onApplied hears of what was applied, in order and before those who proposed it.
	onApplied func([]*eventspb.Txn, []*eventspb.TxnResult)
}

var _ raftgroup.DiskFSM = replica{}

// Applied implements group.DiskFSM.
func (r replica) Applied() raftgroup.Index { return raftgroup.Index(r.machine.Applied()) }

// Sync implements group.DiskFSM.
func (r replica) Sync() error { return r.machine.Sync() }

// Apply implements group.DiskFSM.
func (r replica) Apply(entries []raftgroup.Entry) ([]any, error) {
	decoded := make([]store.Entry, len(entries))
	for i, e := range entries {
		var err error
		if decoded[i], err = store.Decode(uint64(e.Index), e.Data); err != nil {
			r.machine.Halt(err)
			return nil, err
		}
	}
	results, err := r.machine.Apply(decoded)
	if err != nil {
		return nil, err
	}
	answers := make([]any, len(entries))
	for i, txns := range results {
		answers[i] = txns
		if len(txns) > 0 {
			r.onApplied(decoded[i].Txns, txns)
		}
	}
	return answers, nil
}

// Copy implements group.DiskFSM.
func (r replica) Copy() (raftgroup.Copy, error) {
	c, err := r.machine.Snapshot()
	if err != nil {
		return nil, err
	}
	return replicaCopy{c}, nil
}

// Restore implements group.DiskFSM.
func (r replica) Restore(index raftgroup.Index, from io.Reader) error {
	return r.machine.Replace(uint64(index), from)
}

// replicaCopy is a copy with its index as the group counts.
type replicaCopy struct{ *store.Snapshot }

var _ raftgroup.Copy = replicaCopy{}

// Index implements group.Copy.
func (c replicaCopy) Index() raftgroup.Index { return raftgroup.Index(c.Snapshot.Index) }

// throughRaft commits to the group.
type throughRaft struct{ group *raftgroup.Group }

var _ proposer = throughRaft{}

func (r throughRaft) propose(ctx context.Context, txns []*eventspb.Txn, urgent bool) ([]*eventspb.TxnResult, error) {
	data, err := store.Encode(txns)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", events.ErrInvalid, err)
	}
	propose := r.group.Propose
	if urgent {
		propose = r.group.ProposeSystem
	}
	answer, _, err := propose(ctx, data)
	if err != nil {
		return nil, fromGroup(err)
	}
	results, ok := answer.([]*eventspb.TxnResult)
	if !ok || len(results) != len(txns) {
		return nil, fmt.Errorf("%w: the state answered %T", events.ErrOutcomeUnknown, answer)
	}
	return results, nil
}

func (r throughRaft) current(ctx context.Context) error {
	if _, err := r.group.ReadIndex(ctx); err != nil {
		return fromGroup(err)
	}
	return nil
}

// fromGroup turns an error of the Raft group into one of package events.
func fromGroup(err error) error {
	if e, ok := errors.AsType[*raftgroup.NotLeaderError](err); ok {
		return notLeader(string(e.ID))
	}
	for _, k := range []struct{ from, to error }{
		{raftgroup.ErrOutcomeUnknown, events.ErrOutcomeUnknown},
		{raftgroup.ErrOverloaded, events.ErrOverloaded},
		{raftgroup.ErrDiskLow, events.ErrDiskFull},
		{raftgroup.ErrTooLarge, events.ErrInvalid},
		{raftgroup.ErrClosed, events.ErrUnavailable},
	} {
		if errors.Is(err, k.from) {
			return rpcerr.WithMessage(k.to, err.Error())
		}
	}
	return err
}
