package dispatch

import (
	"cmp"
	"container/list"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/prefetch"
	"github.com/covey-dev/covey/plugins"
)

// This file tells the broker how many leases the node wants. It counts each queue's batches, and package prefetch decides.

const (
	// firstLeases is how many batches of a queue a node leases before it knows which function they call.
	firstLeases = 1
	// rememberFor is how long a node remembers an unused queue for which it has no place. It then leases one batch to look again.
	rememberFor = time.Minute
)

// holdings has a holding for each queue and version that the node is working on, so that a version without places
// holds up no other. It is safe for concurrent use.
type holdings struct {
	mu     sync.Mutex
	queues map[string]*holding // by events.HoldKey; guarded by mu
}

// holding is what the node has of one queue for one version.
type holding struct {
	// ended wakes one refused call when another call ends.
	ended chan struct{}
	// window is used only if an engine outside the cluster holds the messages.
	window outsideWindow

	mu sync.Mutex // guards the fields below
	prefetch.Holding
	// batches counts the node's batches, and usedAt is when the last one ended.
	batches int
	usedAt  time.Time
	// latest is like the call of the latest leased batch. It is nil if the queue's messages call no function.
	latest *plugins.Call
	// ofTasks means that the batches come from the queues of a function's tasks.
	ofTasks bool
	// full means that the node had all the leases that it wanted when it last asked.
	full bool
	// sized means that a batch has asked to fetch, and so has set Payload.
	sized bool
	// The node asks for no leases while refused calls back off, and until pausedUntil after one has gone back to its queue.
	// refusals counts the refusals since a call last ended.
	backingOff  int
	refusals    uint32
	pausedUntil time.Time
	// fetched holds a *handover for each batch that has its payloads, and waits for a place.
	fetched      list.List
	handedOverAt time.Time
	// commit is nil unless finished calls wait for others.
	commit *groupCommit
}

// holdKey returns the key of the holding that a batch belongs to. The queues of a function's tasks share one.
func holdKey(w *events.Work) string { return events.HoldKey(cmp.Or(w.Pool, w.Queue), w.Version) }

// join counts a batch of a queue until it calls leave.
func (hs *holdings) join(queue string) *holding {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	h := hs.queues[queue]
	if h == nil {
		h = &holding{ended: make(chan struct{}), window: newOutsideWindow()}
		hs.queues[queue] = h
	}
	h.update(func() { h.batches++ })
	return h
}

func (h *holding) leave() {
	h.update(func() {
		h.batches--
		h.usedAt = time.Now()
	})
}

// update runs change under the lock.
func (h *holding) update(change func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	change()
}

// expect notes what a newly leased batch will need. call is like its call, or nil.
func (h *holding) expect(work *events.Work, call *plugins.Call) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.latest = call
	h.ofTasks = work.Pool != ""
	if slices.ContainsFunc(work.Tasks, func(t *events.Task) bool { return t.GetMessage().GetInput() != nil }) {
		if !h.sized { // an object counts as large until one has shown its size
			h.Payload = prefetch.FetchBytes
		}
		return
	}
	h.Payload = 0
	for _, t := range work.Tasks {
		h.Payload += t.GetMessage().GetBlobBytes()
	}
}

// leaseRequest asks for up to free messages, but only for those that this node has places for.
func (d *Dispatcher) leaseRequest(free int) *eventspb.LeaseRequest {
	req := &eventspb.LeaseRequest{
		Max: int32(free), Batches: batchesPerLease, WaitMs: events.MaxWait.Milliseconds(),
		ByVersion: true, DefaultHold: firstLeases, Hold: map[string]int32{}, Ahead: map[string]int32{}, Stalls: map[string]*eventspb.Stall{},
	}
	hs := &d.holdings
	hs.mu.Lock()
	queues := maps.Clone(hs.queues)
	hs.mu.Unlock()
	now := time.Now()
	for queue, h := range queues {
		leases, ahead := h.want(now, d.cfg.Invoker)
		if hs.forget(now, queue, leases > 0) {
			continue
		}
		req.Hold[queue] = int32(cmp.Or(leases, -1)) // 0 would mean the default
		if ahead > 0 {
			req.Ahead[queue] = int32(ahead)
		}
		h.update(func() {
			if h.ofTasks {
				d.reportStallLocked(req, queue, h)
			}
			if h.full || h.Waiting > 0 {
				req.WaitMs = prefetch.AskEvery.Milliseconds()
			}
			if e := h.handoverLocked(now); e != nil {
				req.Offers = append(req.Offers, e.Value.(*handover).lease)
			}
		})
	}
	return req
}

// stallCheck is how often a node that runs tasks asks again, because their calls may all have come to wait.
const stallCheck = 250 * time.Millisecond

// reportStallLocked adds an [eventspb.Stall] to a request, if all calls of the holding's function wait for other calls.
func (d *Dispatcher) reportStallLocked(req *eventspb.LeaseRequest, key string, h *holding) {
	req.WaitMs = min(req.GetWaitMs(), stallCheck.Milliseconds())
	if d.cfg.Stalled == nil || h.latest == nil {
		return
	}
	if tasks := d.cfg.Stalled(h.latest.App, h.latest.Function); tasks != nil {
		req.Stalls[key] = &eventspb.Stall{Leases: int32(h.Running), Tasks: tasks}
	}
}

// want returns how many batches the node should hold, and for how many of those it has no place yet.
func (h *holding) want(now time.Time, invoker Invoker) (leases, ahead int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var offer prefetch.Offer
	needsPlace := false
	if h.latest != nil {
		offer, needsPlace = invoker.Offer(h.latest)
	}
	switch {
	case h.backingOff > 0 || now.Before(h.pausedUntil):
		leases = h.Running
	case needsPlace:
		leases, ahead = h.Want(offer)
	case h.Payload > 0:
		leases = h.batches + 1
	default: // only the broker limits these calls; asking for all at once would keep a burst from the other nodes
		leases = 2*h.batches + 2
	}
	if h.refusals > 0 { // one call shows whether the refusals have ended
		leases = min(leases, h.Running+1)
		ahead = 0
	}
	h.full = leases <= h.batches
	return leases, ahead
}

// forget drops a queue of which the node has no batch, and reports whether it has. A queue without places
// stays for a while, or the node would lease one of its messages again at once.
func (hs *holdings) forget(now time.Time, queue string, hasPlaces bool) bool {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	h := hs.queues[queue]
	h.mu.Lock()
	defer h.mu.Unlock()
	idle := now.Sub(h.usedAt)
	unused := h.batches == 0 && idle > prefetch.Patience
	knowsSomething := !hasPlaces || h.refusals > 0 || h.window.used.Load()
	mayForget := !knowsSomething || idle > rememberFor
	if unused && mayForget {
		delete(hs.queues, queue)
	}
	return unused && mayForget
}

// handover is a fetched batch that waits for a place. It goes back to its queue only if another node could begin it at once.
type handover struct {
	lease *eventspb.Lease
	// from is when the batch has waited as long as another node would need to fetch it.
	from time.Time
	// wanted is closed if the batch should go back.
	wanted chan struct{}
}

// handoverLocked returns the newest fetched batch that has waited long enough to go to another node, or nil.
func (h *holding) handoverLocked(now time.Time) *list.Element {
	if now.Sub(h.handedOverAt) < prefetch.LookAhead { // the other node may not have the last one yet
		return nil
	}
	for e := h.fetched.Back(); e != nil; e = e.Prev() {
		if now.After(e.Value.(*handover).from) {
			return e
		}
	}
	return nil
}

// handOver sends the batch that a queue has offered back, because another node has a place for it.
func (hs *holdings) handOver(queue string) {
	h := hs.join(queue)
	defer h.leave()
	h.update(func() {
		now := time.Now()
		if e := h.handoverLocked(now); e != nil {
			close(h.fetched.Remove(e).(*handover).wanted)
			h.handedOverAt = now
		}
	})
}
