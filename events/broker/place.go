package broker

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/outlier"
)

// This file gathers what choose needs to know, and learns from the outcomes.

const (
	// presentFor is how long a node that has no lease counts as a candidate after its last request.
	presentFor = time.Second
	// warmFor is how long a success shows that a node is warm. Gossip tells it by then.
	warmFor = 5 * time.Second
	// minBacklog is how many ready messages make a backlog.
	minBacklog = scanBatch / 2
	// slotsRetry is how often the leader asks Placement.Slots again after it has refused a node.
	slotsRetry = time.Second
)

// Fleet tells the leader what the nodes have. Its methods must be fast.
type Fleet interface {
	// Warm reports whether a node has an instance of a version.
	Warm(node string, version state.VersionKey) bool
	// CPUs returns how many CPUs a node has.
	CPUs(node string) int
	// Holders returns the nodes that should have a blob on their disks.
	Holders(digest [sha256.Size]byte) []string
}

// Outlier is a node on which a version's events keep failing, while they succeed elsewhere.
type Outlier struct {
	Version state.VersionKey
	Node    string
	// Ejected is false once the node has recovered.
	Ejected bool
}

// lane is a queue's state for one version. Messages of one version do not hold up those of another.
type lane struct {
	// ready counts the version's messages in queueState.ready. parked holds further ones that were read.
	ready  int
	parked rotation
	// retries holds the version's deliverable messages that have failed before. See retries.go.
	retries rotation
	// nodes holds those that have had a lease.
	nodes    map[string]*laneNode
	outliers outlier.Detector[string]
}

type laneNode struct {
	leases             int
	granted, succeeded time.Time
}

// readyMessage is a deliverable message, with what decides its node.
type readyMessage struct {
	*eventspb.Stored
	events.Placement
	// inputBytes and holders describe a payload in the blob store.
	inputBytes int64
	holders    []string
	// from and ticket say whose turn it has used, for putBack.
	from   *rotation
	ticket uint64
	// running counts its group's running calls.
	running int
}

// waited returns the time since the message became due.
func (r *readyMessage) waited(now time.Time) time.Duration {
	return max(now.Sub(time.UnixMilli(max(r.GetAcceptedMs(), r.GetDueMs()))), 0)
}

func (q *queueState) lane(version state.VersionKey) *lane {
	if q.lanes[version] == nil {
		q.lanes[version] = &lane{nodes: map[string]*laneNode{}}
	}
	return q.lanes[version]
}

func (q *queueState) placement(s *eventspb.Stored) events.Placement {
	if q.policy.Place == nil {
		return events.Placement{}
	}
	return q.policy.Place(s)
}

// locate finds the size of a message's stored payload, and the nodes that have its first piece.
func (l *leaseManager) locate(r *readyMessage) {
	m := r.GetMessage()
	if l.fleet == nil || r.Slots == nil {
		return
	}
	data := &eventspb.Object{Bytes: m.GetBlobBytes(), Pieces: m.GetPieces()}
	if name := m.GetInput(); name != nil {
		_, app, _, _ := events.Split(r.GetQueue())
		item, err := l.store.Item(bucket.Bucket{App: app, Name: name.GetBucket(), Incarnation: name.GetIncarnation()}.StoredName(), name.GetKey())
		l.report(err)
		_ = proto.Unmarshal(item.GetValue(), data) // the node that reads the object reports any damage
	}
	digest, _ := hex.DecodeString(m.GetBlob()) // the store has checked it
	if len(data.GetPieces()) > 0 {
		digest = data.GetPieces()[0].GetDigest()
	}
	if len(digest) == sha256.Size {
		r.inputBytes = data.GetBytes()
		r.holders = l.fleet.Holders([sha256.Size]byte(digest))
	}
}

// match returns the index of a ready message, and the request that gets it. If there is none, it returns nil, and puts the queue on the agenda.
// Messages go first to the nodes that suit them best, so that a backlog, in which all have waited, finds those too.
func (l *leaseManager) match(q *queueState, now time.Time) (int, *leaseRequest) {
	var version state.VersionKey
	var nodes []candidate
	soonest := slotsRetry
	runnable := false
	for _, patient := range [...]bool{true, false} {
		for i, r := range q.ready {
			if nodes == nil || r.Version != version {
				version = r.Version
				nodes = l.candidates(q, r.Placement, now)
			}
			m := applicant{inputBytes: r.inputBytes, failedOn: r.GetFailedOn(), backlog: len(q.ready) >= minBacklog}
			if !patient {
				m.waited = r.waited(now)
			}
			for j := range nodes {
				nodes[j].hasInput = slices.Contains(r.holders, nodes[j].node)
			}
			chosen, wait := choose(m, nodes)
			if chosen >= 0 {
				return i, l.askers[nodes[chosen].node]
			}
			if !patient {
				soonest = min(soonest, wait)
				runnable = runnable || len(nodes) > 0
			}
		}
	}
	if len(q.ready) == 0 {
		return 0, nil
	}
	l.agenda.wakeBy(q, now.Add(soonest))
	if runnable {
		l.agenda.forRequest[q] = true
	} else {
		l.agenda.forNode[q] = true
	}
	return 0, nil
}

// candidates returns the nodes that are present and may run a version.
func (l *leaseManager) candidates(q *queueState, p events.Placement, now time.Time) []candidate {
	lane := q.lane(p.Version)
	nodes := l.scratch[:0]
	for node, seen := range l.seen {
		a := l.askers[node]
		c := candidate{node: node, held: q.held[node], demand: a.demand(q, uint64(p.Version.Number)), warm: true}
		if a == nil && c.held == 0 && now.Sub(seen) > presentFor {
			continue
		}
		own := cmp.Or(lane.nodes[node], &laneNode{})
		c.granted = own.granted
		if p.Slots != nil {
			slots := p.Slots(node)
			if slots <= 0 {
				continue
			}
			if c.held >= slots {
				c.demand = none
			}
			started := now.Sub(own.succeeded) < warmFor || l.fleet != nil && l.fleet.Warm(node, p.Version)
			c.warm = started || own.leases > 0
			// Calls that wait for one instance begin together, whatever their rate. Each job has its own.
			if p.Rate.PerSecond > 0 && !started && own.leases > 0 && !q.policy.Exclusive {
				c.demand = none
			}
		}
		nodes = append(nodes, c)
	}
	for node, at := range lane.outliers.Probes() {
		if i := slices.IndexFunc(nodes, func(c candidate) bool { return c.node == node }); i >= 0 {
			nodes[i].ejected = true
			nodes[i].probeIn = time.Duration(at - now.UnixNano())
		}
	}
	l.scratch = nodes
	return nodes
}

// placed records that a lease has gone to its node. Only the first of a batch says how the version fares there,
// and only if it has not failed elsewhere too.
func (l *leaseManager) placed(c *messageLease, r *readyMessage, now time.Time) {
	lane := c.queue.lane(r.Version)
	if lane.nodes[c.node] == nil {
		lane.nodes[c.node] = new(laneNode)
	}
	c.queue.lastWait = r.waited(now)
	c.placement = r.Placement
	c.runner = lane.nodes[c.node]
	c.runner.leases++
	c.runner.granted = now
	c.retry = isRetry(r.Stored)
	c.queue.countBatch(c, 1)
	c.queue.retriedLast = c.retry
	l.beginCall(c, r.GetMessage().GetGroup(), now)
	c.telling = r.GetFailedOn() == "" || r.GetFailedOn() == c.node
	c.probe = lane.outliers.Ejected(c.node)
	if c.probe {
		lane.outliers.Probed(c.node, now.UnixNano())
	}
}

// observe learns from a lease's settlement whether its version works on its node.
func (l *leaseManager) observe(c *messageLease, s *eventspb.Settle) {
	if c.runner == nil || c.placement.Slots == nil || s.GetLost() {
		return
	}
	now := l.now()
	outliers := &c.queue.lane(c.placement.Version).outliers
	switch {
	case s.GetFailedOn() == "" && s.GetVerdict() == eventspb.Verdict_VERDICT_DONE:
		c.runner.succeeded = now
		outliers.Succeeded(c.node, c.probe, now.UnixNano())
	case s.GetFailedOn() == c.node && c.telling:
		// An event can wait, so one node that has not failed is enough.
		remains := func(other candidate) bool { return other.node != c.node && !other.ejected }
		dispensable := func(bool) bool { return slices.ContainsFunc(l.candidates(c.queue, c.placement, now), remains) }
		if outliers.Failed(c.node, c.probe, now.UnixNano(), dispensable) {
			l.log.Info().Stringer("function", c.placement.Version).Str("peer", c.node).Msg("events keep failing on a node, which now gets only probes")
		}
	}
}

// answerOffers tells a node to release a lease that waits there, if another node could begin it now.
func (l *leaseManager) answerOffers(a *leaseRequest, now time.Time) {
	for _, pb := range a.offers {
		held := l.find(pb)
		if held == nil || held.node != a.node {
			continue
		}
		idle := func(c candidate) bool { return c.node != a.node && c.demand == atOnce && !c.ejected }
		if slices.ContainsFunc(l.candidates(held.queue, held.placement, now), idle) {
			a.got = append(a.got, &eventspb.Batch{Queue: held.queue.name, Version: held.version, Pool: held.queue.policy.Task.Pool, Wanted: true})
		}
	}
}

// vacate stops counting leases towards what their node holds, because their calls have ended.
func (l *leaseManager) vacate(node string, leases []*eventspb.Lease) {
	for _, pb := range leases {
		if c := l.find(pb); c != nil && c.node == node && !c.vacated && sameGrant(c.pb(), pb) {
			c.freeCall()
			c.vacated = true
			c.countHeld(-1)
			l.activate(c.queue)
			l.activateAll(c.pool.heldBack)
		}
	}
}

// forgetIdle drops what the leader knows of the nodes and the versions that have had no work for long.
func (l *leaseManager) forgetIdle(now time.Time) {
	if now.Sub(l.forgotAt) < outlier.ListedFor {
		return
	}
	l.forgotAt = now
	maps.DeleteFunc(l.seen, func(_ string, seen time.Time) bool { return now.Sub(seen) > outlier.ListedFor })
	maps.DeleteFunc(l.buckets, func(_ state.FunctionKey, b *tokenBucket) bool {
		return len(b.line) == 0 && now.Sub(b.filled) > events.MaxBackoff
	})
	for _, q := range l.queues {
		q.forgetIdleGroups(now)
		for version, lane := range q.lanes {
			for node, own := range lane.nodes {
				if own.leases == 0 && now.Sub(own.granted) > outlier.ListedFor {
					delete(lane.nodes, node)
					lane.outliers.Forget(node)
				}
			}
			if len(lane.nodes)+lane.ready+len(lane.parked.lines)+len(lane.retries.lines) == 0 {
				delete(q.lanes, version)
			}
		}
	}
}

// Outliers returns those of the last five minutes, in no particular order. Only the leader knows any.
func (b *Broker) Outliers(ctx context.Context) []Outlier {
	l := b.leading.Load()
	if l == nil {
		return nil
	}
	var all []Outlier
	err := l.leases.do(ctx, func() {
		now := l.leases.now().UnixNano()
		for _, q := range l.leases.queues {
			for version, lane := range q.lanes {
				for node, ejected := range lane.outliers.Confirmed(now) {
					all = append(all, Outlier{version, node, ejected})
				}
			}
		}
	})
	if err != nil {
		return nil // the posted function may still write all
	}
	return all
}
