package broker

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/rpcwait"
)

// CountGroup implements events.Inspector.
func (c *Client) CountGroup(ctx context.Context, app, group string, wait time.Duration) (info *eventspb.GroupInfo, err error) {
	wait = min(wait, events.MaxWait)
	until := time.Now().Add(wait)
	ctx, cancel := rpcwait.WithTimeout(ctx, wait+callTimeout, nil)
	defer cancel()
	err = c.finder.poll(ctx, func(ctx context.Context, leader eventspb.EventsClient) error {
		res, err := leader.CountGroup(ctx, &eventspb.CountGroupRequest{App: app, Group: group, WaitMs: time.Until(until).Milliseconds()})
		info = res.GetGroup()
		return err
	})
	if status.Code(err) == codes.Unimplemented { // a leader of an older build, so no message can have a group yet
		return &eventspb.GroupInfo{}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("count the group %q: %w", group, err)
	}
	return info, nil
}

// CountGroup implements eventspb.EventsServer.
func (s *server) CountGroup(ctx context.Context, req *eventspb.CountGroupRequest) (*eventspb.CountGroupResponse, error) {
	return onLeader(s, func(l *leader) (*eventspb.CountGroupResponse, error) {
		info, err := l.countGroup(ctx, req)
		return &eventspb.CountGroupResponse{Group: info}, err
	})
}

// countGroup returns a group's counts, after waiting for its last live message to leave if the request asks for that.
func (l *leader) countGroup(ctx context.Context, req *eventspb.CountGroupRequest) (*eventspb.GroupInfo, error) {
	if err := l.proposer.readBarrier(ctx); err != nil {
		return nil, err
	}
	if err := l.awaitReports(ctx); err != nil { // or running messages would seem to wait
		return nil, err
	}
	if req.GetWaitMs() > 0 {
		if err := l.awaitDrained(ctx, req); err != nil {
			return nil, err
		}
	}
	var info *eventspb.GroupInfo
	var readErr error
	err := l.leases.do(ctx, func() { // so that no lease is granted between the two counts
		var id uint64
		id, info, readErr = l.store.Group(req.GetApp(), req.GetGroup())
		for _, queue := range info.GetQueues() {
			info.Running += uint64(len(l.leases.leased(queue, id)))
		}
		info.Running = min(info.GetRunning(), info.GetWaiting()) // the store learns of a settlement first
		info.Waiting -= info.GetRunning()
	})
	if err != nil {
		return nil, err // the posted function may still write info
	}
	return info, readErr
}

// awaitDrained blocks until a group has no live message, or the request's time is over.
func (l *leader) awaitDrained(ctx context.Context, req *eventspb.CountGroupRequest) error {
	timeout := time.NewTimer(min(time.Duration(req.GetWaitMs())*time.Millisecond, events.MaxWait))
	defer timeout.Stop()
	id, info, err := l.store.Group(req.GetApp(), req.GetGroup())
	for err == nil && info.GetWaiting() > 0 {
		name := drainedName(id)
		drained := l.drained.wait(name)
		watched := id
		id, info, err = l.store.Group(req.GetApp(), req.GetGroup())
		if err != nil || info.GetWaiting() == 0 || id != watched {
			l.drained.notify(name) // frees the entry, which the group's last message does otherwise
			continue
		}
		select {
		case <-drained:
		case <-timeout.C:
			return nil
		case <-l.leases.done:
			return errLeadershipLost
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return err
}

func drainedName(group uint64) string { return strconv.FormatUint(group, 10) }

// notifyDrained wakes the requests that wait for the groups whose last live message a transaction may have removed.
func (l *leader) notifyDrained(txn *eventspb.Txn, out *eventspb.Outcome) {
	for _, id := range out.GetDrained() {
		l.drained.notify(drainedName(id))
	}
	purgesAll := slices.ContainsFunc(txn.GetPurges(), func(p *eventspb.Purge) bool { return len(p.GetSeqs()) == 0 })
	if purgesAll || len(txn.GetDrops()) > 0 { // the store does not look at their messages
		l.drained.notifyAll()
	}
}

// leased returns the sorted sequence numbers of a queue's leases. Unless group is 0, it returns only those of that group.
func (l *leaseManager) leased(queue string, group uint64) (seqs []uint64) {
	if q := l.queues[queue]; q != nil {
		for seq, c := range q.leases {
			if group == 0 || c.group == group {
				seqs = append(seqs, seq)
			}
		}
	}
	slices.Sort(seqs)
	return seqs
}

// leasedFor returns the leased messages that a request lists.
func (l *leader) leasedFor(ctx context.Context, req *eventspb.BrowseRequest) ([]uint64, error) {
	if err := l.awaitReports(ctx); err != nil {
		return nil, err
	}
	var group uint64
	if req.GetGroup() != "" {
		_, app, _, _ := events.Split(req.GetQueue()) // a malformed name has no messages
		var err error
		group, _, err = l.store.Group(app, req.GetGroup())
		if group == 0 || err != nil {
			return nil, err
		}
	}
	var seqs []uint64
	if err := l.leases.do(ctx, func() { seqs = l.leases.leased(req.GetQueue(), group) }); err != nil {
		return nil, err // the posted function may still write seqs
	}
	first, _ := slices.BinarySearch(seqs, req.GetAfter()+1)
	return seqs[first:], nil
}
