package broker

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"time"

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
		req := &eventspb.CountGroupRequest{App: app, Group: group, WaitMs: time.Until(until).Milliseconds()}
		if wait > 0 {
			req.Waiter = events.WaiterOf(ctx)
		}
		res, err := leader.CountGroup(ctx, req)
		info = res.GetGroup()
		return err
	})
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
	waiterGroup, done, err := l.beginWait(ctx, req.GetWaiter(), nil)
	if err != nil {
		return nil, err
	}
	defer done()
	timeout := time.NewTimer(min(time.Duration(req.GetWaitMs())*time.Millisecond, events.MaxWait))
	defer timeout.Stop()
	var watched uint64
	var drained <-chan struct{}
	for waiting := req.GetWaitMs() > 0; ; {
		id, info, err := l.countsOf(ctx, req, waiterGroup)
		finished := info.GetWaiting()+info.GetRunning() == 0
		if watched != 0 && finished {
			l.drained.notify(drainedName(watched)) // frees the entry, if the group's last message has not
		}
		if err != nil || finished || !waiting {
			return info, err
		}
		if watched != id { // a change between the count and the watch would be missed, so another count follows
			watched = id
			drained = l.drained.wait(drainedName(id))
			continue
		}
		select {
		case <-drained:
			watched = 0
		case <-timeout.C:
			waiting = false
		case <-l.leases.done:
			return nil, errLeadershipLost
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// countsOf returns a group's ID and its counts. If it is the group of a handler that waits, they leave out all such
// handlers, and the messages that are held back until those have ended.
func (l *leader) countsOf(ctx context.Context, req *eventspb.CountGroupRequest, waiterGroup uint64) (uint64, *eventspb.GroupInfo, error) {
	var id uint64
	var info *eventspb.GroupInfo
	var readErr error
	err := l.leases.do(ctx, func() { // so that no lease is granted between the two counts
		id, info, readErr = l.store.Group(req.GetApp(), req.GetGroup(), l.leases.countedIn)
		if id == waiterGroup {
			info.Running -= min(info.GetRunning(), uint64(l.leases.waiters[id]))
			info.Waiting -= info.GetHeld()
		}
	})
	if err != nil {
		return 0, nil, err // the posted function may still write info
	}
	return id, info, readErr
}

// countedIn is a [store.Leases].
func (l *leaseManager) countedIn(queue string, group uint64) iter.Seq2[uint64, uint32] {
	return func(yield func(uint64, uint32) bool) {
		for _, seq := range l.leased(queue, group) {
			if c := l.queues[queue].leases[seq]; !c.uncounted && !yield(seq, c.attempt) {
				return
			}
		}
	}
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
			if ofGroup := group == 0 || c.group == group; ofGroup && !c.unheld {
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
		group, _, err = l.store.Group(app, req.GetGroup(), nil)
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
