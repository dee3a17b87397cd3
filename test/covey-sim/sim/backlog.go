package sim

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/covey-dev/covey/events/window"
	"github.com/covey-dev/covey/executor/scale"
)

// This file models events: their broker, their retries and their failures.

const (
	// offerEvery is how often the pacer widens its window, as in package dispatch.
	offerEvery = int64(20 * time.Millisecond)
	// attempts is the default of a trigger.
	attempts = 3
)

// BacklogReport says how a workload's events fared.
type BacklogReport struct {
	// Last is the time of the last result.
	Last time.Duration
	// Repeated counts the events that ran more than once, and Failed those that used up their attempts.
	Repeated, Failed int
	// Most is the highest number that ran at once on a node.
	Most int
}

// broker holds the events that no node has taken. One pacer stands for those of all nodes.
type broker struct {
	waiting callQueue
	step    int // 0 unless an eventOffer is scheduled
	report  BacklogReport
	// window limits leased, as that of a real queue does.
	window window.Window
	leased int
}

// delivery is an event's history.
type delivery struct {
	runs, failures int
	leased         bool
	ticket         window.Ticket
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

// leaseEvent reports whether a call may go to a node. If the window is full, the event stays with the broker.
func (s *Sim) leaseEvent(c *call) bool {
	if w := &s.cfg.Workload; !w.Events || w.Timeout == 0 || c.delivery.leased {
		return true
	}
	b := &s.broker
	load := s.windowLoad()
	if b.leased >= b.window.Limit(clock(s.now), load) {
		s.holdEvent(c)
		return false
	}
	c.delivery.leased = true
	c.delivery.ticket = b.window.Begin(clock(s.now), load)
	b.leased++
	return true
}

// endLease tells the window how an event's call has ended.
func (s *Sim) endLease(c *call, o window.Outcome) {
	if !c.delivery.leased {
		return
	}
	s.broker.window.End(clock(s.now), s.windowLoad(), c.delivery.ticket, window.Call{Outcome: o, Ran: time.Duration(s.now - c.begun), CPU: time.Duration(c.work)})
	s.broker.leased--
	c.delivery.leased = false
}

// holdEvent returns an event to the broker.
func (s *Sim) holdEvent(c *call) {
	b := &s.broker
	b.waiting.push(c)
	if b.step == 0 {
		s.events.push(event{at: s.now + offerEvery, kind: eventOffer})
	}
	b.step = s.cfg.Nodes
}

// offerEvents offers twice as many events as last time, unless one has been refused since.
func (s *Sim) offerEvents() {
	b := &s.broker
	n := min(b.step, b.waiting.len())
	b.step = 2 * n
	if n > 0 {
		s.events.push(event{at: s.now + offerEvery, kind: eventOffer})
	}
	for range n {
		s.offerEvent()
	}
}

func (s *Sim) offerEvent() {
	if c := s.broker.waiting.pop(); c != nil {
		s.arrive(c)
	}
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
	s.policy.responded(s, c, false)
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
		s.holdEvent(&retry)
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
