package sim

import (
	"math"
	"slices"
	"time"

	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/scheduler"
)

// starvedBackoff is how long a pool waits after failing to get memory, as in package
// executor.
const starvedBackoff = int64(50 * time.Millisecond)

// reapEvery is how often a node checks for expired idle instances, as in package
// executor.
const reapEvery = int64(200 * time.Millisecond)

// pool holds one function's instances and queued calls on one node. It models the
// executor's pool.
type pool struct {
	fn   int32
	node *node

	all      []*instance // ready instances
	free     []*instance // one entry per free slot, most recently used last
	queue    callQueue
	starting int
	inFlight int

	meanRun, meanCold int64
	lost              int64 // total queueing time since the last start
	observations      int   // of its instances' memory
	starved           int64
	prestart          bool // the next start needs no waiting call
	waking            bool
	listed            bool // in node.used
}

// instance is one execution environment.
type instance struct {
	p        *pool
	memory   int64 // what it is charged
	busy     int
	calls    uint64
	lastUsed int64
	asked    int64 // when the start was requested
	began    int64 // when the start began
	clock    float64
}

// load is a node's load for one function.
type load = capacity.Load

func (s *Sim) pool(n *node, fn int32) *pool {
	p := n.pools[fn]
	if p == nil {
		p = &pool{fn: fn, node: n}
		n.pools[fn] = p
	}
	return p
}

// peek returns a function's load on a node.
func (s *Sim) peek(n *node, fn int32) load {
	p := n.pools[fn]
	if p == nil {
		return load{Busy: n.needed()}
	}
	return load{
		Busy:     n.needed(),
		InFlight: p.inFlight, Queued: p.queue.len(), Free: len(p.free),
		Instances: len(p.all), Starting: p.starting,
	}
}

// submit gives a call to a node and reports whether the node accepted it.
func (s *Sim) submit(n *node, c *call) bool {
	p := s.pool(n, c.fn)
	if len(p.free) > 0 {
		s.run(p, p.popFree(), c, false)
		return true
	}
	f := &s.functions[c.fn]
	if p.queue.len() >= s.cfg.Queue+p.starting*f.concurrency && (s.now < p.starved || !s.start(p)) {
		return false
	}
	c.queued = s.now
	p.queue.push(c)
	s.grow(p)
	if !c.waiting(p) {
		return true
	}
	if len(p.all)+p.starting == 0 {
		p.queue.popNewest()
		return false
	}
	return true
}

// waiting reports whether the call is still the newest in the queue.
func (c *call) waiting(p *pool) bool { return p.queue.len() > 0 && p.queue.newest() == c }

// grow starts instances while queued calls exceed the starting capacity and ShouldStart
// agrees. It always starts the first instance.
func (s *Sim) grow(p *pool) {
	f := &s.functions[p.fn]
	for p.queue.len() > p.starting*f.concurrency {
		exists := len(p.all)+p.starting > 0
		if exists && (s.now < p.starved || !scheduler.ShouldStart(capacity.ScaleInput{
			Load:    capacity.Load{Queued: p.queue.len(), InFlight: p.inFlight, Instances: len(p.all), Starting: p.starting, Concurrency: f.concurrency},
			Service: time.Duration(p.meanRun), Cold: time.Duration(p.meanCold), Lost: time.Duration(p.lost), Overloaded: float64(p.node.demand) >= milliCPU*p.node.cpus,
		})) {
			return
		}
		if !s.start(p) {
			if exists {
				s.starve(p)
			}
			return
		}
	}
}

// starve schedules another attempt to get memory.
func (s *Sim) starve(p *pool) {
	p.starved = s.now + starvedBackoff
	if !p.waking {
		p.waking = true
		s.events.push(event{at: p.starved, kind: eventStarved, node: p.node.id, pool: p})
	}
}

// start queues the start of an instance. It returns false if there is no memory.
func (s *Sim) start(p *pool) bool {
	n := p.node
	memory := s.expected(n, p.fn)
	if !s.makeRoom(n, memory) {
		return false
	}
	p.starting++
	s.stats.count(s, &s.stats.starts, 1)
	in := &instance{p: p, asked: s.now, lastUsed: s.now, clock: n.inflation}
	s.charge(in, memory)
	s.queue(n, in)
	return true
}

// expected returns the memory by which a node admits an instance.
func (s *Sim) expected(n *node, fn int32) int64 {
	f, observations := &s.functions[fn], 0
	if p := n.pools[fn]; p != nil {
		observations = p.observations
	}
	return capacity.ExpectedMemory(f.limit, f.memory, observations)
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

// run begins a call in a slot of an instance.
func (s *Sim) run(p *pool, in *instance, c *call, cold bool) {
	if in.busy == 0 {
		s.stats.busyMemory(s, in.memory)
	}
	in.busy++
	in.calls++
	p.node.demand += s.functions[p.fn].demand
	p.inFlight++
	c.cold, c.in, c.begun = c.cold || cold, in, s.now
	s.begin(p.node, job{call: c, in: in}, c.work)
}

// finished is called when a node's job is done.
func (s *Sim) finished(n *node, j *job) {
	switch c := j.call; {
	case c == nil:
		n.starting--
		s.addInstance(j.in.p, j.in)
	case c.wait > 0:
		n.waiting = append(n.waiting, c)
		s.events.push(event{at: s.now + c.wait, kind: eventWake, node: n.id, gen: n.life, call: c})
		s.policy.paused(s, n)
	default:
		s.complete(n, c)
	}
}

// complete ends a call and frees its slot. Each call is an observation of its instance's memory.
func (s *Sim) complete(n *node, c *call) {
	in, p, took := c.in, c.in.p, s.now-c.begun
	p.observations++
	s.charge(in, s.expected(n, p.fn))
	n.demand -= s.functions[p.fn].demand
	in.busy--
	in.lastUsed, in.clock = s.now, n.inflation
	p.inFlight--
	p.meanRun = average(p.meanRun, took)
	if in.busy == 0 {
		s.stats.busyMemory(s, -in.memory)
	}
	if w := p.queue.pop(); w != nil {
		p.lost += s.now - w.queued
		s.run(p, in, w, false)
		s.grow(p)
	} else {
		p.free = append(p.free, in)
		s.policy.freed(s, p, 0)
	}
	c.took = took
	s.respond(n, c)
}

// addInstance puts a started instance into service and gives it any queued calls.
func (s *Sim) addInstance(p *pool, in *instance) {
	f := &s.functions[p.fn]
	p.starting--
	p.lost = 0
	s.leave(p.node, in)
	p.meanCold = average(p.meanCold, s.now-in.asked)
	in.lastUsed = s.now
	p.all = append(p.all, in)
	if !p.listed {
		p.listed = true
		p.node.used = append(p.node.used, p)
	}
	if len(p.all) == 1 {
		s.announce(p, true)
	}
	free := false
	for range f.concurrency {
		if w := p.queue.pop(); w != nil {
			w.coldCost = s.now - in.asked
			s.run(p, in, w, true)
		} else {
			p.free = append(p.free, in)
			free = true
		}
	}
	s.policy.ready(s, p)
	if free {
		s.policy.freed(s, p, s.now-in.asked)
	}
}

// average moves mean an eighth of the way to a new value.
func average(mean, value int64) int64 {
	if mean == 0 {
		return value
	}
	return mean + (value-mean)/8
}

func (p *pool) popFree() *instance {
	in := p.free[len(p.free)-1]
	p.free = p.free[:len(p.free)-1]
	return in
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
		if in == nil {
			continue
		}
		worth := in.clock + float64(in.calls)*float64(p.meanCold)/1e6/(float64(in.memory)/(1<<20))
		if worth < lowest {
			smallest, victim, lowest = p, in, worth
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
	p.free = slices.DeleteFunc(p.free, func(i *instance) bool { return i == in })
	if len(p.all) == 0 {
		s.announce(p, false)
		p.listed = false
		n.used = remove(n.used, p)
	}
	s.policy.ended(s, p)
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
func (q *callQueue) newest() *call { return q.list[len(q.list)-1] }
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
		q.list, q.head = q.list[:0], 0
	case q.head > 64 && q.head > len(q.list)/2:
		n := copy(q.list, q.list[q.head:])
		q.list, q.head = q.list[:n], 0
	}
	return c
}
