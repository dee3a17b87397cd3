package broker

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/internal/errdefs"
)

// replica adapts the store to the Raft group's state machine interface.
type replica struct {
	store *store.Store
	// onApplied is called in log order, before proposers receive their results.
	onApplied func([]*eventspb.Txn, []*eventspb.TxnResult)
}

var (
	_ raftlog.DiskFSM  = replica{}
	_ raftgroup.Hasher = replica{}
)

// Applied implements raftlog.DiskFSM.
func (r replica) Applied() raftgroup.Index { return raftgroup.Index(r.store.Applied()) }

// Path implements raftlog.DiskFSM.
func (r replica) Path() string { return r.store.Path() }

// Verify implements raftlog.DiskFSM.
func (r replica) Verify(ctx context.Context) error { return r.store.Verify(ctx) }

// Hash implements raftgroup.Hasher.
func (r replica) Hash(index raftgroup.Index) (uint64, bool) { return r.store.Hash(uint64(index)) }

// Sync implements raftlog.DiskFSM.
func (r replica) Sync() error { return r.store.Sync() }

// Apply implements raftlog.DiskFSM.
func (r replica) Apply(entries []raftlog.Entry) ([]any, error) {
	decoded := make([]store.Entry, len(entries))
	for i, e := range entries {
		var err error
		if decoded[i], err = store.Decode(uint64(e.Index), e.Data); err != nil {
			r.store.Halt(err)
			return nil, err
		}
	}
	results, err := r.store.Apply(decoded)
	if err != nil {
		return nil, err
	}
	responses := make([]any, len(entries))
	for i, txns := range results {
		responses[i] = txns
		if len(txns) > 0 {
			r.onApplied(decoded[i].Txns, txns)
		}
	}
	return responses, nil
}

// Size implements raftlog.DiskFSM.
func (r replica) Size() int64 { return r.store.Size() }

// Copy implements raftlog.DiskFSM.
func (r replica) Copy(ctx context.Context) (raftlog.Copy, error) {
	c, err := r.store.Snapshot()
	if err != nil {
		return nil, err
	}
	if err := c.Verify(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return replicaCopy{c}, nil
}

// Receive implements raftlog.DiskFSM.
func (r replica) Receive(index raftgroup.Index, from io.Reader) error {
	return r.store.Receive(uint64(index), from)
}

// Install implements raftlog.DiskFSM.
func (r replica) Install(index raftgroup.Index) error { return r.store.Install(uint64(index)) }

// Discard implements raftlog.DiskFSM.
func (r replica) Discard() error { return r.store.Discard() }

// replicaCopy adapts a store snapshot for the Raft group.
type replicaCopy struct{ *store.Snapshot }

var _ raftlog.Copy = replicaCopy{}

// Index implements raftlog.Copy.
func (c replicaCopy) Index() raftgroup.Index { return raftgroup.Index(c.Snapshot.Index) }

// raftProposer commits through the Raft group.
type raftProposer struct {
	group           *raftgroup.Group
	requireFeatures func(context.Context, []string) error
}

var _ proposer = raftProposer{}

func (r raftProposer) propose(ctx context.Context, txns []*eventspb.Txn, urgent bool) ([]*eventspb.TxnResult, error) {
	store.Stamp(txns, r.bounds(ctx))
	data, err := store.Encode(txns)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", events.ErrInvalid, err)
	}
	if err := r.admit(ctx, data); err != nil {
		return nil, err
	}
	propose := r.group.Propose
	if urgent {
		propose = r.group.ProposeSystem
	}
	response, _, err := propose(ctx, data)
	if err != nil {
		return nil, fromGroup(err)
	}
	results, ok := response.([]*eventspb.TxnResult)
	if !ok || len(results) != len(txns) {
		return nil, fmt.Errorf("%w: unexpected result %T from the state machine", errdefs.ErrOutcomeUnknown, response)
	}
	return results, nil
}

func (r raftProposer) readBarrier(ctx context.Context) error {
	if err := r.group.ConfirmLeadership(ctx); err != nil {
		return fromGroup(err)
	}
	return nil
}

// fromGroup converts a Raft group error to the matching error from package events.
func fromGroup(err error) error {
	if e, ok := errors.AsType[*raftgroup.NotLeaderError](err); ok {
		return notLeader(string(e.ID))
	}
	switch {
	case errors.Is(err, errdefs.ErrTooLarge):
		return errdefs.New(events.ErrInvalid, err.Error())
	case errors.Is(err, raftgroup.ErrClosed) && !errors.Is(err, errdefs.ErrOutcomeUnknown):
		return errdefs.New(events.ErrUnavailable, err.Error())
	}
	return err
}
