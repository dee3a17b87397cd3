package sim

import (
	"math"
	"slices"
	"sort"
	"time"

	"github.com/covey-dev/covey/cmd/covey-sim/workload"
	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/internal/capacity"
)

// reapEvery is how often a node checks for expired idle instances, as in package
// executor.
const reapEvery = int64(200 * time.Millisecond)

// pool holds one function's instances and queued calls on one node. It models the
// executor's pool.
type pool struct {
	fn   int32
	node *node

	all      []*instance // ready instances
	free     []*instance // those with a free slot, most recently full last
	queue    callQueue
	starting int
	inFlight int
	min      int

	backlog           poolBacklog
	admission         scale.Queue
	cpu               scale.CPU
	demand            float64 // as counted in node.demand
	ramping           int
	work              scale.Work
	spread            int
	meanRun, meanCold int64
	firstReady        int64
	sampleAt          int64 // of the next sample, or 0
	observations      int   // of its instances' memory
	listed            bool  // in node.used
}

// load is a node's load for one function.
type load = capacity.Load

func (s *Sim) pool(n *node, fn int32) *pool {
	p := n.pools[fn]
	if p == nil {
		p = &pool{fn: fn, node: n, cpu: scale.CPU{Each: 1}}
		n.pools[fn] = p
	}
	return p
}

// peek returns a function's load on a node.
func (s *Sim) peek(n *node, fn int32) load {
	p := n.pools[fn]
	busy := n.demand + float64(s.cfg.Workload.Neighbours*s.cfg.CPUs)
	if p == nil {
		return load{Busy: int(math.Round(busy))}
	}
	slots := s.sample(p).Slots()
	cost := p.work.Cost()
	cost.Start = time.Duration(p.meanCold)
	return load{
		Cost: cost, Busy: int(math.Round(busy)), InFlight: p.inFlight, Queued: p.queue.len(), Free: max(len(p.all)*slots-p.inFlight-p.queue.len(), 0),
		Instances: len(p.all), Starting: p.starting, Concurrency: slots, Full: p.queue.len() >= p.admission.Limit(),
	}
}

// submit gives a call to a node and reports whether the node accepted it.
func (s *Sim) submit(n *node, c *call) bool {
	p := s.pool(n, c.fn)
	if s.cfg.Warm {
		s.run(p, s.warmInstance(p), c, false)
		return true
	}
	if s.cfg.Workload.Events && !s.admitEvent(p) {
		return false
	}
	defer s.watch(p)
	p.work.Arrive(clock(s.now), p.inFlight+1 >= len(p.all))
	if p.queue.len() == 0 && s.hasSlot(p) {
		s.run(p, p.choose(s.now), c, false)
		return true
	}
	if !s.cfg.Workload.Events && !p.admission.Admit(clock(s.now), p.queue.len()) {
		return false
	}
	c.queued = s.now
	p.queue.push(c)
	s.grow(p)
	slots := (len(p.all) + p.starting) * s.functions[c.fn].Concurrency
	if slots == 0 || p.inFlight+p.queue.len() > slots+s.cfg.Queue {
		p.queue.popNewest()
		return false
	}
	return true
}

// choose returns the instance for the next call, as package executor does.
func (p *pool) choose(now int64) (best *instance) {
	ahead := func(in *instance) float64 { return in.tally.Ahead(clock(now), p.work.Cost().Call) }
	for i, in := range slices.Backward(p.free) {
		if best == nil || ahead(in) < ahead(best) {
			best = in
		}
		if in.busy == 0 || len(p.free)-i >= p.spread {
			break
		}
	}
	return best
}

// warmInstance returns the instance of a fixed pool that has the fewest calls. It creates them at their first use.
func (s *Sim) warmInstance(p *pool) *instance {
	p.spread = len(p.all)
	best := p.choose(s.now)
	lacksLoop := s.functions[p.fn].Kind == workload.EventLoop && len(p.all) < s.cfg.CPUs
	if best == nil || best.busy > 0 && lacksLoop {
		best = &instance{p: p}
		p.all = append(p.all, best)
	}
	return best
}

// recount updates the list of instances with a free slot.
func (s *Sim) recount(in *instance) {
	p := in.p
	limit := min(in.window.Limit(), in.company())
	if s.fixed() {
		limit = s.functions[p.fn].Concurrency
	}
	switch open := in.busy < limit; {
	case open == in.open:
		return
	case open:
		p.free = append(p.free, in)
	case p.free[len(p.free)-1] == in:
		p.free = p.free[:len(p.free)-1]
	default:
		p.free = slices.DeleteFunc(p.free, func(other *instance) bool { return other == in })
	}
	in.open = !in.open
}

// offer gives the instance's free slots to queued calls. cold is its start time if it is new.
func (s *Sim) offer(in *instance, cold int64) {
	s.recount(in)
	s.serveQueue(in.p, cold)
	if in.open {
		s.policy.freed(s, in.p, cold)
	}
}

func (s *Sim) hasSlot(p *pool) bool {
	ignoresCPU := s.fixed() || s.cfg.Workload.Events
	return len(p.free) > 0 && (ignoresCPU || !p.cpu.Saturated(p.inFlight, time.Duration(p.meanRun)))
}

// next removes the oldest queued call that the policy does not pass over, or else the oldest.
func (p *pool) next(now int64) *call {
	q := &p.queue
	oldest := time.Duration(now - q.oldest().queued)
	i := sort.Search(q.len(), func(i int) bool { return !p.admission.PassOver(time.Duration(now-q.list[q.head+i].queued), oldest) })
	if i == 0 || i == q.len() {
		return q.pop()
	}
	c := q.list[q.head+i]
	q.list = slices.Delete(q.list, q.head+i, q.head+i+1)
	return c
}

// serveQueue gives free slots to queued calls.
func (s *Sim) serveQueue(p *pool, cold int64) {
	for p.queue.len() > 0 && s.hasSlot(p) {
		c := p.next(s.now)
		s.run(p, p.choose(s.now), c, cold > 0)
	}
}

// start queues the start of an instance. It returns false if there is no memory.
func (s *Sim) start(p *pool) bool {
	n := p.node
	memory := s.expected(n, p.fn)
	atMax := s.cfg.FixedMax > 0 && len(p.all)+p.starting >= s.cfg.FixedMax
	if atMax || !s.makeRoom(n, memory) {
		return false
	}
	p.starting++
	s.stats.count(s, &s.stats.starts, 1)
	in := &instance{p: p, asked: s.now, lastUsed: s.now, clock: n.inflation}
	p.cpu.Starts++
	p.publish()
	s.charge(in, memory)
	s.queue(n, in)
	return true
}

// expected returns the memory by which a node admits an instance.
func (s *Sim) expected(n *node, fn int32) int64 {
	f := &s.functions[fn]
	observations := 0
	if p := n.pools[fn]; p != nil {
		observations = p.observations
	}
	return capacity.ExpectedMemory(f.Limit, f.Memory, observations)
}

// charge sets the memory that an instance counts for.
func (s *Sim) charge(in *instance, memory int64) {
	change := memory - in.memory
	in.memory = memory
	in.p.node.memory += change
	s.stats.memory(s, change)
	if in.busy > 0 {
		s.stats.busyMemory(s, change)
	}
}

// begin starts running a job.
func (s *Sim) begin(n *node, j job, work int64) {
	n.advance(s.now)
	s.publish(n)
	s.serial++
	j.serial = s.serial
	n.add(j, work)
	s.policy.changed(s, n)
	s.arm(n)
}

// arm schedules the event for the node's next job completion.
func (s *Sim) arm(n *node) {
	n.gen++
	if len(n.jobs) > 0 {
		s.events.push(event{at: max(n.next(), s.now), kind: eventCPU, node: n.id, gen: n.gen})
	}
}

// average moves mean an eighth of the way to a new value.
func average(mean, value int64) int64 {
	if mean == 0 {
		return value
	}
	return mean + (value-mean)/8
}

// makeRoom evicts idle instances in priority order until a node has that much memory free.
func (s *Sim) makeRoom(n *node, memory int64) bool {
	for n.memory+memory > n.budget {
		p, in, priority := s.victim(n)
		if in == nil {
			return false
		}
		s.stop(p, in)
		s.stats.count(s, &s.stats.evictions, 1)
		n.inflation = max(n.inflation, priority)
	}
	return true
}

// victim returns the idle instance with the lowest priority.
func (s *Sim) victim(n *node) (*pool, *instance, float64) {
	var smallest *pool
	var victim *instance
	lowest := math.Inf(1)
	for _, p := range n.used {
		in := p.idlest()
		if in == nil || len(p.all) <= p.min {
			continue
		}
		worth := in.clock + float64(in.calls)*float64(p.meanCold)/1e6/(float64(in.memory)/(1<<20))
		if worth < lowest {
			smallest = p
			victim = in
			lowest = worth
		}
	}
	return smallest, victim, lowest
}

// idlest returns the least recently used idle instance.
func (p *pool) idlest() *instance {
	// The free slots are in the order of their last use.
	for _, in := range p.free {
		if in.busy == 0 {
			return in
		}
	}
	return nil
}

// stop stops an idle instance.
func (s *Sim) stop(p *pool, in *instance) {
	n := p.node
	s.charge(in, 0)
	p.all = remove(p.all, in)
	if in.window.Ramping() {
		p.ramping--
	}
	p.free = slices.DeleteFunc(p.free, func(i *instance) bool { return i == in })
	if len(p.all) == 0 {
		s.announce(p, false)
		p.listed = false
		n.used = remove(n.used, p)
	}
}

func remove[T comparable](list []T, x T) []T {
	i := slices.Index(list, x)
	list[i] = list[len(list)-1]
	var zero T
	list[len(list)-1] = zero
	return list[:len(list)-1]
}

// reap stops expired idle instances on all nodes.
func (s *Sim) reap() {
	if s.ended {
		return
	}
	for i := range s.nodes {
		if n := &s.nodes[i]; s.now >= n.idleUntil {
			s.reapNode(n)
		}
	}
	s.events.push(event{at: s.now + reapEvery, kind: eventReap})
}

func (s *Sim) reapNode(n *node) {
	oldest := s.now
	for i := len(n.used) - 1; i >= 0; i-- {
		p := n.used[i]
		for {
			in := p.idlest()
			if in == nil {
				break
			}
			if s.now-in.lastUsed < int64(s.cfg.TTL) {
				oldest = min(oldest, in.lastUsed)
				break
			}
			s.stop(p, in)
		}
	}
	n.idleUntil = oldest + int64(s.cfg.TTL)
}

// callQueue is a FIFO queue of calls.
type callQueue struct {
	list []*call
	head int
}

func (q *callQueue) len() int      { return len(q.list) - q.head }
func (q *callQueue) oldest() *call { return q.list[q.head] }
func (q *callQueue) push(c *call)  { q.list = append(q.list, c) }

func (q *callQueue) popNewest() *call {
	c := q.list[len(q.list)-1]
	q.list = q.list[:len(q.list)-1]
	return c
}

func (q *callQueue) pop() *call {
	if q.len() == 0 {
		return nil
	}
	c := q.list[q.head]
	q.list[q.head] = nil
	q.head++
	switch {
	case q.head == len(q.list):
		q.list = q.list[:0]
		q.head = 0
	case q.head > 64 && q.head > len(q.list)/2:
		n := copy(q.list, q.list[q.head:])
		q.list = q.list[:n]
		q.head = 0
	}
	return c
}
