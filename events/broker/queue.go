package broker

import (
	"math"
	"math/rand/v2"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/window"
)

// queueState is the leader's delivery state for one queue.
type queueState struct {
	name   string
	policy events.Policy
	// inherited is the last sequence number from before this term. See takeover.
	inherited uint64
	// inheritedKeys holds the ordering keys and replace keys of the quarantined messages that have been removed.
	inheritedKeys map[string]bool
	waitingRoom
	lanes  map[state.VersionKey]*lane
	leases map[uint64]*messageLease
	// held counts the leases of each node, except the vacated ones, and unvacated those of all nodes.
	held      map[string]int
	unvacated int
	// salt keeps its groups apart from those of the pool's other queues. lastTurn is pool.turns as of its latest lease.
	pool           *pool
	salt, lastTurn uint64
	// lastVersion is that of the latest lease, and searchedAt is when the leader last looked for another. See anyDemand.
	lastVersion uint64
	searchedAt  time.Time
	// awaited holds the messages that go first. See waiters.go.
	awaited []awaitedMessage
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
	// reserved holds the messages that must not be leased now. See remove.go.
	reserved map[reservationKey]*reservation
	// groups holds the groups that have calls, wait for a limit or have used their rate. limitedLines counts
	// their waiting lines, and groupHold is the limit that has last held one back.
	groups       map[uint64]*groupState
	limitedLines int
	groupHold    hold
	// cpus and timeout are those of the message that the window was last asked about, and adaptive means that it applied to the latest one.
	adaptive bool
	// lastWait is how long the latest leased message had been ready.
	lastWait  time.Duration
	neighbors *window.Neighbors
	cpus      int
	timeout   time.Duration
	// singleAttempt belongs to the same message as timeout.
	singleAttempt bool
	hold          hold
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

// holder is a node, with the number of a version whose messages it holds.
type holder struct {
	node    string
	version uint64
}

// queue returns a queue's state, creating it if necessary.
func (l *leaseManager) queue(name string) *queueState {
	q := l.queues[name]
	if q == nil {
		q = &queueState{
			name: name, policy: l.policy(name), lanes: map[state.VersionKey]*lane{},
			leases: map[uint64]*messageLease{}, held: map[string]int{}, released: map[uint64]bool{}, busyKeys: map[string]int{},
			reserved: map[reservationKey]*reservation{}, groups: map[uint64]*groupState{},
			salt: rand.Uint64(), inheritedKeys: map[string]bool{}, neighbors: &l.neighbors,
		}
		q.pool = l.poolOf(q)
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
