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
	lookMax, lookTurn = 32, 2048
)

// queueState is the leader's delivery state for one queue. Messages are read on demand,
// so a long queue uses no extra memory.
type queueState struct {
	name   string
	policy events.Policy
	// inherited is the last sequence number from before this term. See
	// leaseManager.recovered.
	old uint64
	// cursor is the last message scanned, and more means that there may be messages
	// after it.
	cursor uint64
	more   bool
	// revisit holds messages before the cursor that may have become deliverable: they
	// became due, an attempt failed, or their key was unblocked.
	back seqHeap
	// ready holds deliverable messages.
	ready  []*eventspb.Stored
	bytes  int // total size of ready
	claims map[uint64]*messageLease
	// since is when the current batch window opened, or zero.
	since time.Time
	// keyed means that the queue has had messages with a key.
	keyed bool
	// paused counts the purges in progress, which suspend delivery.
	frozen int
}

// queue returns a queue's state, creating it if necessary.
func (l *leases) line(name string) *queueState {
	q := l.lines[name]
	if q == nil {
		q = &queueState{name: name, policy: l.policy(name), more: true, claims: make(map[uint64]*messageLease)}
		l.lines[name] = q
	}
	return q
}

// restart rescans the queue from the first message that may be delivered.
func (l *leases) restart(q *queueState) {
	q.cursor, q.more, q.back, q.ready, q.bytes = 0, true, nil, nil, 0
	if !l.open {
		q.cursor = q.old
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
func (l *leases) rescan(q *queueState, seq uint64) {
	if seq <= q.cursor && (l.open || seq > q.old) {
		heap.Push(&q.back, seq)
	}
	l.activate(q)
}

// unblock rescans the first message with the given key.
func (l *leases) unblock(q *queueState, key string) {
	if key == "" {
		return
	}
	seq, ok, err := l.machine.Head(q.name, key)
	l.report(err)
	if ok {
		l.rescan(q, seq)
	}
}

// full reports whether there is enough for a batch of n.
func (q *queueState) full(n int) bool { return len(q.ready) >= n || q.bytes >= grantBytes }

// fill scans until n messages are ready or the queue is exhausted. It reports whether
// it used up scanBudget first.
func (l *leases) fill(q *queueState, n int, now time.Time) (early bool) {
	for looked := 0; !q.full(n); {
		if looked >= lookTurn {
			return true
		}
		found := l.scan(q)
		if len(found) == 0 && len(q.back) == 0 && !q.more {
			return false
		}
		looked += max(len(found), 1)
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
func (l *leases) scan(q *queueState) []*eventspb.Stored {
	if len(q.back) > 0 {
		s, err := l.machine.Message(q.name, heap.Pop(&q.back).(uint64))
		l.report(err)
		if s == nil || s.GetState() == eventspb.State_STATE_DEAD {
			return nil
		}
		return []*eventspb.Stored{s}
	}
	if !q.more {
		return nil
	}
	found, err := l.machine.Waiting(q.name, q.cursor, lookMax)
	l.report(err)
	if len(found) == 0 {
		q.more = false
		return nil
	}
	q.cursor = found[len(found)-1].GetSeq()
	return found
}

// deliverable reports whether a message can be delivered now. Skipped messages are
// rescanned by releaseDelayed, unblock and onApplied.
func (l *leases) deliverable(q *queueState, s *eventspb.Stored, now time.Time) bool {
	ms := now.UnixMilli()
	if q.claims[s.GetSeq()] != nil || s.GetNotBeforeUnixMs() > ms {
		return false
	}
	if slices.ContainsFunc(q.ready, func(r *eventspb.Stored) bool { return r.GetSeq() == s.GetSeq() }) {
		return false
	}
	key := s.GetMessage().GetKey()
	if e := s.GetMessage().GetExpiresUnixMs(); e != 0 && e <= ms {
		l.deadLetter(q, s)
		return false
	}
	if key == "" {
		return true
	}
	q.keyed = true
	head, ok, err := l.machine.Head(q.name, key)
	l.report(err)
	return ok && head == s.GetSeq()
}

// deadLetter dead-letters an expired message.
func (l *leases) deadLetter(q *queueState, s *eventspb.Stored) {
	c := &messageLease{line: q, seq: s.GetSeq(), attempt: s.GetAttempt(), key: s.GetMessage().GetKey(), until: l.now()}
	l.hold(c)
	l.finish(c, &eventspb.Settle{Lease: c.pb(), Verdict: eventspb.Verdict_VERDICT_DEAD, Reason: expiredReason})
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
