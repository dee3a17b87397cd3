package dispatch

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/prefetch"
)

// A commit, with the lease request that follows it, costs the cluster several times as much as an empty call.
// So while a node has a line of quick calls, those that finish within groupFor share one transaction.
// So do calls that nothing waits for, within unhurriedFor.
const (
	// unhurriedFor is a few commits long, so most of a single submitter's calls need only their own.
	unhurriedFor = 3 * time.Millisecond
	// groupFor is a tenth of prefetch.LookAhead, so the leases that a group keeps hardly shorten the line.
	groupFor = prefetch.LookAhead / 10
	// minLine is how many calls must wait on the node. With fewer, it may soon need the next leases.
	minLine = 8
	// maxGroup and maxGroupedBytes, which limits each member's result, keep a group within events.MaxTxnBytes.
	maxGroup, maxGroupedBytes = 64, 4 << 10
)

// groupCommit holds the settlements of a queue that will commit together. Its first member commits it.
type groupCommit struct {
	all []settlement // guarded by holding.mu until closed is closed
	// open is for how long it takes members.
	open time.Duration
	// closed is closed once the group takes no more members, and done once it has been settled.
	closed, done chan struct{}
}

// settleInGroup is like settle, but may first wait for other batches of the queue.
func (d *Dispatcher) settleInGroup(ctx context.Context, h *holding, queue string, all []settlement, unhurried bool) {
	var g *groupCommit
	var first bool
	if len(all) == 1 && all[0].groupable() {
		g, first = h.joinCommit(all[0], unhurried)
	}
	switch {
	case g == nil:
		d.settle(ctx, queue, all)
	case first:
		defer close(g.done)
		timeout := time.AfterFunc(g.open, func() { h.closeCommit(g) })
		defer timeout.Stop()
		<-g.closed
		d.settle(ctx, queue, g.all)
	default:
		<-g.done // the first member's context ends with this one
	}
}

// groupable reports whether c writes at most a small result, and no other message waits for it.
// An output needs a transaction of its own, which names the cause of its event.
func (c *settlement) groupable() bool {
	done := c.settle.GetVerdict() == eventspb.Verdict_VERDICT_DONE
	independent := c.key == "" && len(c.appends) == 0
	small := len(c.puts) == 0 || len(c.puts) == 1 && proto.Size(c.puts[0]) <= maxGroupedBytes
	return done && independent && small
}

// joinCommit adds c to the queue's open group commit, or opens one. It returns nil if c should commit alone.
func (h *holding) joinCommit(c settlement, unhurried bool) (g *groupCommit, first bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var open time.Duration
	switch {
	case h.Waiting >= minLine:
		open = groupFor
	case unhurried:
		open = unhurriedFor
	}
	first = h.commit == nil
	if first && open == 0 {
		return nil, false
	}
	if first {
		h.commit = &groupCommit{open: open, closed: make(chan struct{}), done: make(chan struct{})}
	}
	g = h.commit
	g.all = append(g.all, c)
	if open < g.open || len(g.all) == maxGroup {
		h.closeCommitLocked()
	}
	return g, first
}

// closeCommit closes g, unless it is closed already.
func (h *holding) closeCommit(g *groupCommit) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.commit == g {
		h.closeCommitLocked()
	}
}

func (h *holding) closeCommitLocked() {
	close(h.commit.closed)
	h.commit = nil
}
