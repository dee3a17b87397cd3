package broker

import (
	"container/heap"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/window"
)

const (
	// scanBatch is the number of messages per read, and scanBudget is how many are
	// scanned before yielding to other work.
	scanBatch, scanBudget = 32, 2048
)

// queueState is the leader's delivery state for one queue. Messages are read on demand,
// so a long queue takes at most eight bytes of memory for each.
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
	ready  []*readyMessage
	bytes  int // total size of ready
	lanes  map[state.VersionKey]*lane
	leases map[uint64]*messageLease
	// held counts the leases of each node, except the vacated ones.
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
	// window limits calls, which counts the leased batches whose calls have not ended. cpus and timeout are
	// those of the message that it was last asked about.
	window      window.Window
	calls, cpus int
	timeout     time.Duration
	hold        hold
	// batches counts the leased batches, and retrying the retries among them. retriedLast means that the latest was one.
	batches, retrying int
	retriedLast       bool

	// wakeAt is when the agenda activates the queue, or zero. waitsFor is the bucket in whose line it stands, or nil.
	wakeAt     time.Time
	timerIndex int
	waitsFor   *tokenBucket
	// ranked is set while serveAny has it in its heap.
	ranked bool
}

// queue returns a queue's state, creating it if necessary.
func (l *leaseManager) queue(name string) *queueState {
	q := l.queues[name]
	if q == nil {
		q = &queueState{
			name: name, policy: l.policy(name), more: true, lanes: map[state.VersionKey]*lane{},
			leases: map[uint64]*messageLease{}, held: map[string]int{}, released: map[uint64]bool{}, busyKeys: map[string]int{},
		}
		l.queues[name] = q
		q.barrier = l.firstBarrier(name)
	}
	return q
}

// find returns the lease of the message that pb names, or nil. It creates no state, because a node may send any name.
func (l *leaseManager) find(pb *eventspb.Lease) *messageLease {
	if q := l.queues[pb.GetQueue()]; q != nil {
		return q.leases[pb.GetSeq()]
	}
	return nil
}

// restart rescans the queue from the first message that may be delivered.
func (l *leaseManager) restart(q *queueState) {
	q.cursor = 0
	q.more = true
	q.revisit = nil
	q.ready = nil
	q.bytes = 0
	for _, lane := range q.lanes {
		lane.ready = 0
		lane.parked = nil
		lane.retries = nil
	}
	q.barrier = l.firstBarrier(q.name)
	if !l.recovered {
		q.cursor = q.inherited
	}
	l.activate(q)
}

// forget removes a message from the ready list.
func (q *queueState) forget(seq uint64) {
	if i := slices.IndexFunc(q.ready, func(r *readyMessage) bool { return r.GetSeq() == seq }); i >= 0 {
		q.removeReady(i)
	}
}

func (q *queueState) removeReady(i int) {
	q.bytes -= proto.Size(q.ready[i].GetMessage())
	q.lane(q.ready[i].Version).ready--
	if i > 0 {
		q.ready = slices.Delete(q.ready, i, i+1)
		return
	}
	q.ready[0] = nil
	q.ready = q.ready[1:] // a large batch would move the rest for each message
}

// room returns how many further messages may be leased.
func (q *queueState) room() int {
	switch {
	case q.paused > 0:
		return 0
	case q.policy.MaxInFlight > 0:
		return q.policy.MaxInFlight - len(q.leases)
	}
	return math.MaxInt
}

// mayHaveMessages reports whether the queue may be deliverable without a further change.
func (q *queueState) mayHaveMessages() bool {
	for _, lane := range q.lanes {
		if len(lane.parked)+len(lane.retries) > 0 {
			return true
		}
	}
	return q.more || len(q.ready)+len(q.revisit) > 0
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
	for _, lane := range q.lanes {
		if lane.ready == 0 || !q.full(n) {
			early = l.unpark(q, lane, max(n, scanBatch), now) || early
		}
	}
	for scanned := 0; !q.full(n); {
		if scanned >= scanBudget {
			early = true
			break
		}
		found := l.scan(q)
		if len(found) == 0 && len(q.revisit) == 0 && !q.more {
			break
		}
		scanned += max(len(found), 1)
		for _, s := range found {
			if !l.deliverable(q, s, now) {
				continue
			}
			if p := q.placement(s); q.policy.Serve && isRetry(s) {
				heap.Push(&q.lane(p.Version).retries, s.GetSeq())
			} else {
				l.addReady(q, s, p)
			}
		}
	}
	return l.readyRetries(q, now) || early
}

// widen looks behind the ready messages, of which no node takes any now. It reports whether it has found
// further ones, and whether it used up scanBudget.
func (l *leaseManager) widen(q *queueState, now time.Time) (found, early bool) {
	for scanned := 0; q.policy.Mixed || len(q.ready) < scanBatch; {
		if scanned >= scanBudget {
			return found, true
		}
		next := l.scan(q)
		if len(next) == 0 && len(q.revisit) == 0 && !q.more {
			break
		}
		scanned += max(len(next), 1)
		for _, s := range next {
			if !l.deliverable(q, s, now) {
				continue
			}
			p := q.placement(s)
			switch lane := q.lane(p.Version); {
			case isRetry(s) && lane.ready > 0:
				heap.Push(&lane.retries, s.GetSeq())
			case q.policy.Mixed && (lane.ready >= scanBatch || len(lane.parked) > 0):
				heap.Push(&lane.parked, s.GetSeq())
			default:
				l.addReady(q, s, p)
				found = true
			}
		}
	}
	return found, false
}

// unpark makes up to n of a lane's parked messages ready. It reports whether it used up scanBudget first.
func (l *leaseManager) unpark(q *queueState, from *lane, n int, now time.Time) (early bool) {
	for scanned := 0; n > 0 && len(from.parked) > 0; scanned++ {
		if scanned >= scanBudget {
			return true
		}
		s, err := l.store.Message(q.name, heap.Pop(&from.parked).(uint64))
		l.report(err)
		if s != nil && s.GetState() != eventspb.State_STATE_DEAD && l.deliverable(q, s, now) {
			l.addReady(q, s, q.placement(s))
			n--
		}
		if from.ready > 0 && q.bytes >= grantBytes {
			break
		}
	}
	return false
}

func (l *leaseManager) addReady(q *queueState, s *eventspb.Stored, p events.Placement) {
	r := &readyMessage{Stored: s, Placement: p}
	l.locate(r)
	q.ready = append(q.ready, r)
	q.bytes += proto.Size(s.GetMessage())
	q.lane(p.Version).ready++
}

// placeAgain finds the versions of the messages that the scan has passed, because an alias may have moved.
func (q *queueState) placeAgain() {
	for _, lane := range q.lanes {
		lane.ready = 0
		q.revisit = append(append(q.revisit, lane.parked...), lane.retries...)
		lane.parked = nil
		lane.retries = nil
	}
	heap.Init(&q.revisit)
	for _, r := range q.ready {
		r.Placement = q.placement(r.Stored)
		q.lane(r.Version).ready++
	}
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
	if slices.ContainsFunc(q.ready, func(r *readyMessage) bool { return r.GetSeq() == s.GetSeq() }) {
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
