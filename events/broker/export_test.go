package broker

import (
	"context"

	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/events/eventspb"
)

// Leader returns the last known leader of the events group, or "".
func (b *Broker) Leader() string {
	id, _ := b.group.Leader()
	return string(id)
}

// TransferLeadership moves leadership from this node to another.
func (b *Broker) TransferLeadership(ctx context.Context) error {
	return b.group.TransferLeadership(ctx, "")
}

// Role returns this node's role in the group.
func (b *Broker) Role() raftgroup.Role { return b.group.RoleOf(b.cfg.Group.ID) }

// CommitWhileBusy commits on the leader while its lease manager is blocked.
func (b *Broker) CommitWhileBusy(ctx context.Context, txn *eventspb.Txn) error {
	l, busy := b.leading.Load(), make(chan struct{})
	defer close(busy)
	l.leases.post(func() { <-busy })
	_, err := l.commit(ctx, []*eventspb.Txn{txn})
	return err
}

// MayHaveCalls reports whether the node would make a new leader wait for calls that are stopping.
func (b *Broker) MayHaveCalls() bool { return !b.held.stopping.IsZero() }
