package sim

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/covey-dev/covey/events/window"
	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/internal/prefetch"
)

// This file models events: their broker, their retries and their failures.

// attempts is the default of a trigger.
const attempts = 3

// BacklogReport says how a workload's events fared.
type BacklogReport struct {
	// Last is the time of the last result.
	Last time.Duration
	// Repeated counts the events that ran more than once, and Failed those that used up their attempts.
	Repeated, Failed int
	// Most is the highest number that ran at once on a node.
	Most int
}

// broker holds the events that no node has taken.
type broker struct {
	waiting callQueue
	asking  bool // an eventAsk is scheduled
	report  BacklogReport
	// window limits leased, as that of a real queue does.
	window window.Window
	leased int
}

// delivery is an event's history.
type delivery struct {
	runs, failures int
	ticket         window.Ticket
	place          scale.Place
	// inLineSince is when it began to wait for its place, or -1.
	inLineSince int64
}

func (s *Sim) windowLoad() window.Load {
	l := window.Load{Running: s.broker.leased, Timeout: s.cfg.Workload.Timeout}
	for i := range s.nodes {
		if s.nodes[i].up {
			l.CPUs += s.cfg.CPUs
		}
	}
	return l
}

// enqueue gives an event to the broker.
func (s *Sim) enqueue(c *call) {
	s.broker.waiting.push(c)
	s.askLater()
}

func (s *Sim) askLater() {
	if b := &s.broker; !b.asking && b.waiting.len() > 0 {
		b.asking = true
		s.events.push(event{at: s.now + int64(prefetch.AskEvery), kind: eventAsk})
	}
}

// leaseEvents gives the nodes the events that they ask for, as far as the window allows. A request takes no time.
func (s *Sim) leaseEvents() {
	b := &s.broker
	for b.waiting.len() > 0 && b.leased < b.window.Limit(clock(s.now), s.windowLoad()) {
		p := s.askingPool()
		if p == nil {
			break
		}
		c := b.waiting.pop()
		c.entry = p.node.id
		c.node = p.node.id
		c.delivery.ticket = b.window.Begin(clock(s.now), s.windowLoad())
		b.leased++
		c.delivery.place.Owner = c
		c.delivery.inLineSince = s.now
		p.holding.Waiting++
		if p.Reserve(clock(s.now), &c.delivery.place) {
			s.placed(p, c)
		} else {
			s.events.push(event{at: s.now + int64(prefetch.Patience), kind: eventImpatient, call: c})
			s.watch(p)
		}
	}
	s.askLater()
}

// askingPool returns the pool that gets the next lease, or nil. As at the real broker, one that has a free place comes first.
func (s *Sim) askingPool() (best *pool) {
	var bestRank int
	for i := range s.nodes {
		if !s.nodes[i].up {
			continue
		}
		p := s.pool(&s.nodes[i], 0)
		leases, ahead := p.holding.Want(p.Offer(clock(s.now)))
		held := p.holding.Running + p.holding.Waiting
		rank := held
		if held >= leases-ahead {
			rank += math.MaxInt32
		}
		if held < leases && (best == nil || rank < bestRank) {
			best = p
			bestRank = rank
		}
	}
	return best
}

// placed submits an event that has got its place.
func (s *Sim) placed(p *pool, c *call) {
	c.delivery.inLineSince = -1
	p.holding.Waiting--
	p.holding.Running++
	if !s.submit(p.node, c) {
		p.Release(&c.delivery.place)
		s.returnEvent(c)
	}
}

// loseLine returns an event to the broker if it is still waiting for its place.
func (s *Sim) loseLine(c *call) {
	if c.delivery.inLineSince != s.now-int64(prefetch.Patience) {
		return
	}
	p := s.pool(&s.nodes[c.node], 0)
	p.Release(&c.delivery.place)
	p.holding.Waiting--
	p.holding.Running++
	c.delivery.inLineSince = -1
	s.returnEvent(c)
}

// returnEvent ends the lease of an event that has not begun.
func (s *Sim) returnEvent(c *call) {
	s.endLease(c, window.Returned)
	s.enqueue(c)
}

// endLease tells the window how an event's call has ended.
func (s *Sim) endLease(c *call, o window.Outcome) {
	s.broker.window.End(clock(s.now), s.windowLoad(), c.delivery.ticket, window.Call{Outcome: o, Ran: time.Duration(s.now - c.begun), CPU: time.Duration(c.work)})
	s.broker.leased--
	s.pool(&s.nodes[c.node], 0).holding.Running--
}

// beginEvent records that an event has got its slot.
func (s *Sim) beginEvent(c *call) {
	in := c.in
	if in.events == nil {
		in.events = map[*call]uint64{}
	}
	s.serial++
	in.events[c] = s.serial
	in.peak = max(in.peak, in.holding)
	c.delivery.runs++
	report := &s.broker.report
	report.Most = max(report.Most, in.p.Counts().Running)
	if c.delivery.runs == 2 {
		report.Repeated++
	}
	f := &s.functions[c.fn]
	c.failed = f.Memory+int64(in.holding)*f.CallMemory > f.Limit && c.fetch == 0
	if timeout := s.cfg.Workload.Timeout; timeout > 0 {
		s.events.push(event{at: s.now + int64(timeout), kind: eventTimeout, call: c})
	}
}

// checkMemory kills an instance whose events hold more than its limit.
func (s *Sim) checkMemory(in *instance) {
	p := in.p
	f := &s.functions[p.fn]
	in.peak = max(in.peak, in.holding)
	if len(in.events) == 0 || f.Memory+int64(in.holding)*f.CallMemory <= f.Limit {
		return
	}
	p.Retire(&in.Instance)
	for _, c := range slices.SortedFunc(maps.Keys(in.events), func(a, b *call) int { return cmp.Compare(in.events[a], in.events[b]) }) {
		s.abort(c, scale.Failure{OutOfMemory: true})
	}
	s.stop(p, in)
	s.grow(p)
}

// timeOut ends an event that is still running. Unlike a real timeout, it never replaces the instance.
func (s *Sim) timeOut(c *call) {
	if c.phase == outside || c.phase == aborted || s.now != c.begun+int64(s.cfg.Workload.Timeout) {
		return
	}
	in := c.in
	s.abort(c, scale.Failure{TimedOut: true})
	s.read(in)
	s.offer(in, 0)
}

// abort takes an event out of its instance, and retries it. If it was crowded, that costs no attempt.
func (s *Sim) abort(c *call, why scale.Failure) {
	in := c.in
	n := in.p.node
	switch c.phase {
	case computing:
		s.account(in)
		in.computing--
		n.drop(c)
		s.arm(n)
	case fetching, waiting:
		n.stopWaiting(c)
	default:
		q := &in.unread
		q.list = slices.DeleteFunc(q.list[q.head:], func(other *call) bool { return other == c })
		q.head = 0
	}
	s.release(c, 0)
	why.Took = time.Duration(s.now - c.begun)
	crowded := in.p.Crowded(clock(s.now), c.slot, why)
	outcome := window.Failed
	if crowded {
		outcome = window.Returned
	} else if why.TimedOut {
		outcome = window.TimedOut
	}
	s.endLease(c, outcome)
	retry := *c // pending events still point to c
	c.phase = aborted
	if !crowded {
		retry.delivery.failures++
	}
	if retry.delivery.failures < attempts {
		s.enqueue(&retry)
		return
	}
	s.broker.report.Failed++
	s.open--
}

// drop removes a call's job. A sorted list is a heap.
func (n *node) drop(c *call) {
	n.jobs = slices.DeleteFunc(n.jobs, func(j job) bool { return j.call == c })
	slices.SortFunc(n.jobs, func(a, b job) int {
		return cmp.Or(cmp.Compare(a.finish, b.finish), cmp.Compare(a.serial, b.serial))
	})
}
