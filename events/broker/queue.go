package broker

import (
	"container/heap"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

const (
	// scanBatch is the number of messages per read, and scanBudget is how many are
	// scanned before yielding to other work.
	scanBatch, scanBudget = 32, 2048
)

// queueState is the leader's delivery state for one queue. Messages are read on demand,
// so a long queue uses no extra memory.
type queueState struct {
	name   string
	policy events.Policy
	// inherited is the last sequence number from before this term. See
	// leaseManager.recovered.
	inherited uint64
	// cursor is the last message scanned, and more means that there may be messages
	// after it.
	cursor uint64
	more   bool
	// barrier is the first live barrier, or 0. The cursor does not pass it.
	barrier uint64
	// revisit holds messages before the cursor that may have become deliverable: they
	// became due, an attempt failed, or their key was unblocked.
	revisit seqHeap
	// ready holds deliverable messages, at most one for each key.
	ready  []*eventspb.Stored
	bytes  int // total size of ready
	leases map[uint64]*messageLease
	// held counts the leases of each node.
	held map[string]int
	// released holds the messages that came back in this term and have no new lease. A renewal that
	// crossed the release must not adopt one, or it would expire and lose an attempt.
	released map[uint64]bool
	// busyKeys counts the leases of each key. A key has at most one batch in flight.
	busyKeys map[string]int
	// since is when the current batch window opened, or zero.
	since time.Time
	// keyed means that the queue has had messages with a key.
	keyed bool
	// skipped means that a scan has passed over a quarantined message.
	skipped bool
	// paused counts the purges in progress, which suspend delivery.
	paused int
}

// queue returns a queue's state, creating it if necessary.
func (l *leaseManager) queue(name string) *queueState {
	q := l.queues[name]
	if q == nil {
		q = &queueState{
			name: name, policy: l.policy(name), more: true,
			leases: map[uint64]*messageLease{}, held: map[string]int{}, released: map[uint64]bool{}, busyKeys: map[string]int{},
		}
		l.queues[name] = q
		q.barrier = l.firstBarrier(name)
	}
	return q
}

// restart rescans the queue from the first message that may be delivered.
func (l *leaseManager) restart(q *queueState) {
	q.cursor = 0
	q.more = true
	q.revisit = nil
	q.ready = nil
	q.bytes = 0
	q.barrier = l.firstBarrier(q.name)
	if !l.recovered {
		q.cursor = q.inherited
	}
	l.activate(q)
}

// forget removes a message from the ready list.
func (q *queueState) forget(seq uint64) {
	i := slices.IndexFunc(q.ready, func(s *eventspb.Stored) bool { return s.GetSeq() == seq })
	if i >= 0 {
		q.bytes -= proto.Size(q.ready[i].GetMessage())
		q.ready = slices.Delete(q.ready, i, i+1)
	}
}

// rescan schedules a message to be checked again.
func (l *leaseManager) rescan(q *queueState, seq uint64) {
	if seq <= q.cursor && (l.recovered || seq > q.inherited) {
		heap.Push(&q.revisit, seq)
	}
	l.activate(q)
}

// unblock decrements a key's lease count. At zero, it rescans the key's first message.
func (l *leaseManager) unblock(q *queueState, key string) {
	if key == "" {
		return
	}
	q.busyKeys[key]--
	if q.busyKeys[key] > 0 {
		return
	}
	delete(q.busyKeys, key)
	seq, ok, err := l.store.Head(q.name, key)
	l.report(err)
	if ok {
		l.rescan(q, seq)
	}
}

// full reports whether there is enough for a batch of n.
func (q *queueState) full(n int) bool { return len(q.ready) >= n || q.bytes >= grantBytes }

// fill scans until n messages are ready or the queue is exhausted. It reports whether
// it used up scanBudget first.
func (l *leaseManager) fill(q *queueState, n int, now time.Time) (early bool) {
	l.checkBarrier(q)
	for scanned := 0; !q.full(n); {
		if scanned >= scanBudget {
			return true
		}
		found := l.scan(q)
		if len(found) == 0 && len(q.revisit) == 0 && !q.more {
			return false
		}
		scanned += max(len(found), 1)
		for _, s := range found {
			if l.deliverable(q, s, now) {
				q.ready = append(q.ready, s)
				q.bytes += proto.Size(s.GetMessage())
			}
		}
	}
	return false
}

// scan reads the next candidates for delivery.
func (l *leaseManager) scan(q *queueState) []*eventspb.Stored {
	if len(q.revisit) > 0 {
		s, err := l.store.Message(q.name, heap.Pop(&q.revisit).(uint64))
		l.report(err)
		if s == nil || s.GetState() == eventspb.State_STATE_DEAD {
			return nil
		}
		return []*eventspb.Stored{s}
	}
	q.more = q.more && (q.barrier == 0 || q.cursor < q.barrier)
	if !q.more {
		return nil
	}
	found, err := l.store.Waiting(q.name, q.cursor, scanBatch)
	l.report(err)
	if len(found) == 0 {
		q.more = false
		return nil
	}
	if i := slices.IndexFunc(found, func(s *eventspb.Stored) bool { return s.GetMessage().GetBarrier() }); i >= 0 {
		q.barrier = found[i].GetSeq()
		found = found[:i+1]
	}
	q.cursor = found[len(found)-1].GetSeq()
	return found
}

// deliverable reports whether a message can be delivered now. Skipped messages are
// rescanned by releaseDelayed, unblock, checkBarrier and onApplied.
func (l *leaseManager) deliverable(q *queueState, s *eventspb.Stored, now time.Time) bool {
	if q.leases[s.GetSeq()] != nil || s.GetDueMs() > now.UnixMilli() {
		return false
	}
	if l.quarantined(q, s) {
		q.skipped = true
		return false
	}
	if slices.ContainsFunc(q.ready, func(r *eventspb.Stored) bool { return r.GetSeq() == s.GetSeq() }) {
		return false
	}
	if q.barrier != 0 && !l.clearsBarrier(q, s.GetSeq()) {
		return false
	}
	key := s.GetMessage().GetKey()
	if key == "" {
		return true
	}
	q.keyed = true
	if q.busyKeys[key] > 0 {
		return false
	}
	head, ok, err := l.store.Head(q.name, key)
	l.report(err)
	return ok && head == s.GetSeq()
}

// seqHeap is a min-heap of sequence numbers.
type seqHeap []uint64

var _ heap.Interface = (*seqHeap)(nil)

// Len implements heap.Interface.
func (h seqHeap) Len() int { return len(h) }

// Less implements heap.Interface.
func (h seqHeap) Less(i, j int) bool { return h[i] < h[j] }

// Swap implements heap.Interface.
func (h seqHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }

// Push implements heap.Interface.
func (h *seqHeap) Push(x any) { *h = append(*h, x.(uint64)) }

// Pop implements heap.Interface.
func (h *seqHeap) Pop() any {
	old := *h
	seq := old[len(old)-1]
	*h = old[:len(old)-1]
	return seq
}
