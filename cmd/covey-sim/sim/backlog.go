package sim

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/scheduler"
)

// This file models events: the dispatcher's pacer, and the executor's use of scale.Backlog.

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
}

// delivery is an event's history.
type delivery struct {
	runs, failures int
	// onNode and inInstance count the calls that ran when it began, with itself.
	onNode, inInstance int
}

// poolBacklog and instanceBacklog have the fields of their namesakes in package executor.
type poolBacklog struct {
	policy                   scale.Backlog
	latest, company, crowded int
}

type instanceBacklog struct {
	calls map[*call]int // with the order of their beginning
	// peak is the most calls that have held their memory at once.
	proven, company, peak int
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

// admitEvent reports whether a pool takes a further event.
func (s *Sim) admitEvent(p *pool) bool {
	if !scheduler.ShouldTakeEvent(s.peek(p.node, p.fn)) {
		return false
	}
	return s.fixed() || p.backlog.policy.Admit(clock(s.now), s.describe(p))
}

// describe describes a pool to scale.Backlog.
func (s *Sim) describe(p *pool) scale.Node {
	n := scale.Node{Running: p.inFlight + p.queue.len(), Sample: s.sample(p), Timeout: s.cfg.Workload.Timeout}
	if p.work.Cost().Serial {
		n.CPU.Share = min(n.CPU.Share, float64(2*len(p.all)+1))
	}
	return n
}

// beginEvent records that an event has got its slot.
func (s *Sim) beginEvent(c *call) {
	in := c.in
	p := in.p
	if in.backlog.calls == nil {
		in.backlog.calls = map[*call]int{}
	}
	in.backlog.calls[c] = int(in.calls)
	in.backlog.peak = max(in.backlog.peak, in.holding)
	p.backlog.latest = p.inFlight
	c.delivery.onNode = p.inFlight
	c.delivery.inInstance = in.busy
	c.delivery.runs++
	report := &s.broker.report
	report.Most = max(report.Most, p.inFlight)
	if c.delivery.runs == 2 {
		report.Repeated++
	}
	f := &s.functions[c.fn]
	c.failed = f.Memory+int64(in.holding)*f.CallMemory > f.Limit && c.fetch == 0
	if timeout := s.cfg.Workload.Timeout; timeout > 0 {
		s.events.push(event{at: s.now + int64(timeout), kind: eventTimeout, call: c})
	}
}

// addReading passes a reading of an instance on to scale.Backlog and scale.Company.
func (s *Sim) addReading(in *instance, r scale.Reading) {
	p := in.p
	f := &s.functions[p.fn]
	p.backlog.policy.Add(clock(s.now), r)
	if b := &in.backlog; b.proven > 0 && f.Concurrency > 1 {
		used := max(int64(b.peak)*f.CallMemory, 1)
		b.company = scale.Company(b.proven, float64(used)/float64(max(f.Limit-f.Memory, 1)))
		p.backlog.company = b.company
	}
}

// company returns how many events may share the instance.
func (in *instance) company() int {
	b := &in.p.backlog
	return min(cmp.Or(in.backlog.company, b.company, math.MaxInt), cmp.Or(b.crowded, math.MaxInt))
}

// rampingForEvents counts the instances that would take an event once their window has grown.
func (p *pool) rampingForEvents() (n int) {
	if p.ramping == 0 {
		return 0
	}
	for _, in := range p.all {
		if in.window.Ramping() && in.busy < in.company() {
			n++
		}
	}
	return n
}

// checkMemory kills an instance whose events hold more than its limit.
func (s *Sim) checkMemory(in *instance) {
	p := in.p
	f := &s.functions[p.fn]
	in.backlog.peak = max(in.backlog.peak, in.holding)
	if len(in.backlog.calls) == 0 || f.Memory+int64(in.holding)*f.CallMemory <= f.Limit {
		return
	}
	crowded := in.busy > 1
	if crowded {
		p.backlog.crowded = min(in.busy/2, cmp.Or(p.backlog.crowded, math.MaxInt))
	}
	calls := in.backlog.calls
	for _, c := range slices.SortedFunc(maps.Keys(calls), func(a, b *call) int { return calls[a] - calls[b] }) {
		s.abort(c, crowded)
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
	n := s.describe(in.p)
	n.Running = max(c.delivery.onNode, in.p.backlog.latest)
	s.abort(c, in.p.backlog.policy.Crowded(clock(s.now), n))
	s.read(in)
	s.offer(in, 0)
}

// abort takes an event out of its instance, and retries it. If it was crowded, that costs no attempt.
func (s *Sim) abort(c *call, crowded bool) {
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
	s.release(c)
	s.policy.responded(s, c, false)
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
