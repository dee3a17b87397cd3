package dispatch

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/eventspb"
)

// A commit, with the lease request that follows it, costs the cluster several times as much as an empty call.
// So while a node has a line of quick calls, those that finish within groupFor share one transaction.
const (
	// groupFor is a tenth of lookAhead, so the leases that a group keeps hardly shorten the line.
	groupFor = lookAhead / 10
	// minLine is how many calls must wait on the node. With fewer, it may soon need the next leases.
	minLine = 8
	// maxGroup and maxGroupedBytes, which limits each member's result, keep a group within events.MaxTxnBytes.
	maxGroup, maxGroupedBytes = 64, 4 << 10
)

// group holds the settlements of a queue that will commit together. Its first member commits it.
type group struct {
	all []settlement // guarded by pacers.mu until closed is closed
	// closed is closed once the group takes no more members, and done once it has been settled.
	closed, done chan struct{}
}

// settleInGroup is like settle, but may first wait for other batches of the queue.
func (d *Dispatcher) settleInGroup(ctx context.Context, queue string, all []settlement) {
	var g *group
	var first bool
	if len(all) == 1 && all[0].groupable() {
		g, first = d.pacers.joinGroup(queue, all[0])
	}
	switch {
	case g == nil:
		d.settle(ctx, queue, all)
	case first:
		defer close(g.done)
		timeout := time.AfterFunc(groupFor, func() { d.pacers.closeGroup(queue, g) })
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

// joinGroup adds c to its queue's open group, or opens one. It returns nil if c should commit alone.
func (p *pacers) joinGroup(queue string, c settlement) (g *group, first bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	w := p.windows[queue]
	if w == nil {
		return nil, false
	}
	shortLine := w.waiting.Len() < minLine
	first = w.group == nil
	if first && shortLine {
		return nil, false
	}
	if first {
		w.group = &group{closed: make(chan struct{}), done: make(chan struct{})}
	}
	g = w.group
	g.all = append(g.all, c)
	if shortLine || len(g.all) == maxGroup {
		w.closeGroupLocked()
	}
	return g, first
}

// closeGroup closes g, unless it is closed already. A member's lease keeps the window from being forgotten.
func (p *pacers) closeGroup(queue string, g *group) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if w := p.windows[queue]; w != nil && w.group == g {
		w.closeGroupLocked()
	}
}

func (w *window) closeGroupLocked() {
	close(w.group.closed)
	w.group = nil
}
