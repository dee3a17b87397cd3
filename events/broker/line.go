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
	// lookMax is how many messages are read at once to find some that can be handed out,
	// and lookTurn how many before others have their turn.
	lookMax, lookTurn = 32, 2048
)

// queueState is what the leader knows about one queue: who has what, and what comes next.
// Messages are read when somebody wants them, so that a long queue costs no memory.
type queueState struct {
	name   string
	policy events.Policy
	// old is the last message that the leadership found. See leases.open.
	old uint64
	// cursor is the last message that was looked at in order, and more says that there may
	// be others behind it.
	cursor uint64
	more   bool
	// back are messages before the cursor that may have become fit: their time has come,
	// an attempt failed, or the one before them with the same key is gone.
	back seqHeap
	// ready are messages that can be handed out.
	ready  []*eventspb.Stored
	bytes  int // of ready
	claims map[uint64]*messageLease
	// since is when the first of a batch began to wait for more; zero if none does.
	since time.Time
	// keyed says that messages with a key were seen.
	keyed bool
	// frozen counts purges on their way: nothing is handed out that they may remove.
	frozen int
}

// line returns what is known about a queue, which is little for a new one.
func (l *leases) line(name string) *queueState {
	q := l.lines[name]
	if q == nil {
		q = &queueState{name: name, policy: l.policy(name), more: true, claims: make(map[uint64]*messageLease)}
		l.lines[name] = q
	}
	return q
}

// restart has all messages looked at again that may be handed out.
func (l *leases) restart(q *queueState) {
	q.cursor, q.more, q.back, q.ready, q.bytes = 0, true, nil, nil, 0
	if !l.open {
		q.cursor = q.old
	}
	l.activate(q)
}

// forget removes a message from those that can be handed out.
func (q *queueState) forget(seq uint64) {
	i := slices.IndexFunc(q.ready, func(s *eventspb.Stored) bool { return s.GetSeq() == seq })
	if i >= 0 {
		q.bytes -= proto.Size(q.ready[i].GetMessage())
		q.ready = slices.Delete(q.ready, i, i+1)
	}
}

// rescan has a message looked at once more.
func (l *leases) rescan(q *queueState, seq uint64) {
	if seq <= q.cursor && (l.open || seq > q.old) {
		heap.Push(&q.back, seq)
	}
	l.activate(q)
}

// unblock has the first message of a key looked at.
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

// fill reads until n messages can be handed out, or there are no more. It reports
// whether it stopped early, to give others their turn.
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

// scan reads some messages that may be fit.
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

// deliverable reports whether a message can be handed out now. What is not fit comes back by
// itself: see ripen, unblock and learn.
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

// deadLetter makes a message whose time is over a dead letter.
func (l *leases) deadLetter(q *queueState, s *eventspb.Stored) {
	c := &messageLease{line: q, seq: s.GetSeq(), attempt: s.GetAttempt(), key: s.GetMessage().GetKey(), until: l.now()}
	l.hold(c)
	l.finish(c, &eventspb.Settle{Lease: c.pb(), Verdict: eventspb.Verdict_VERDICT_DEAD, Reason: expiredReason})
}

// seqHeap has the oldest message at its top.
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
