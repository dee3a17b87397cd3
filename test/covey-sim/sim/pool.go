package sim

import (
	"errors"
	"math"
	"slices"
	"time"

	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/internal/prefetch"
)

// reapEvery is how often a node checks for expired idle instances, as in package
// executor.
const reapEvery = int64(200 * time.Millisecond)

var errNoMemory = errors.New("no memory for an instance")

// pool drives the scale.Pool of one function on one node, as package executor does. It keeps the
// instances' processes and memory.
type pool struct {
	*scale.Pool
	fn   int32
	node *node

	all          []*instance // ready instances
	min          int
	demand       float64          // as counted in node.demand
	sampleAt     int64            // of the next sample, or 0
	observations int              // of its instances' memory
	listed       bool             // in node.used
	holding      prefetch.Holding // of events
}

// load is a node's load for one function.
type load = capacity.Load

func (s *Sim) pool(n *node, fn int32) *pool {
	p := n.pools[fn]
	if p == nil {
		p = &pool{fn: fn, node: n}
		s.reset(p)
		n.pools[fn] = p
	}
	return p
}

// reset makes p a pool without calls and instances.
func (s *Sim) reset(p *pool) {
	*p = pool{fn: p.fn, node: p.node}
	p.Pool = scale.NewPool(s.limits(p))
}

func (s *Sim) limits(p *pool) scale.Limits {
	n := p.node
	neighbours := s.cfg.Workload.Neighbours
	l := scale.Limits{
		CPUs: s.cfg.CPUs, Concurrency: s.functions[p.fn].Concurrency, Min: p.min, Queue: s.cfg.Queue, Timeout: s.cfg.Workload.Timeout,
		Share: scale.Share(s.cfg.CPUs, float64(neighbours*s.cfg.CPUs), neighbours), Evicts: n.memory+s.expected(n, p.fn) > n.budget,
	}
	if s.fixed() { // the calls are divided among all instances, and none waits for a CPU
		l.Min = len(p.all)
		l.Share = math.MaxInt32
	}
	return l
}

// peek returns a function's load on a node.
func (s *Sim) peek(n *node, fn int32) (l load) {
	if p := n.pools[fn]; p != nil {
		l = p.Load(clock(s.now))
	}
	l.Busy = int(math.Round(n.demand + float64(s.cfg.Workload.Neighbours*s.cfg.CPUs)))
	return l
}

// submit gives a call to a node and reports whether the node accepted it.
func (s *Sim) submit(n *node, c *call) bool {
	p := s.pool(n, c.fn)
	c.request = scale.Call{Owner: c}
	if s.cfg.Workload.Events {
		c.request.Class = scale.Event
		c.request.Place = &c.delivery.place
	}
	if s.fixed() && !s.prepareFixed(p, c) {
		return false
	}
	c.queued = s.now
	d, decided := p.Arrive(clock(s.now), &c.request)
	switch {
	case d.Err != nil:
		return false
	case decided:
		s.run(c, d.Slot)
	default:
		s.grow(p)
	}
	if !s.cfg.Warm {
		s.watch(p)
	}
	return true
}

// grow renews the pool's limits, and starts the instances that it asks for.
func (s *Sim) grow(p *pool) {
	if s.cfg.FixedMax > 0 {
		s.growFixed(p)
	}
	p.Configure(s.limits(p))
	s.carryOut(p)
}

// carryOut acts on the decisions that the latest events have made due.
func (s *Sim) carryOut(p *pool) {
	now := clock(s.now)
	for d, ok := p.Next(now); ok; d, ok = p.Next(now) {
		switch {
		case d.Err != nil:
			s.refuse(p, d.Call.Owner.(*call))
		case d.Call != nil:
			s.run(d.Call.Owner.(*call), d.Slot)
		case d.Place != nil:
			s.placed(p, d.Place.Owner.(*call))
		case s.fixed() || !s.start(p):
			p.Decline(scale.NoRoom)
		}
	}
	if counts := p.Counts(); counts.Instances() == 0 && counts.Queued > 0 { // no memory
		p.RefuseAll(errNoMemory)
		s.carryOut(p)
	}
	p.publish()
}

// refuse returns a queued call to its entry node.
func (s *Sim) refuse(p *pool, c *call) {
	c.shed = s.now-c.queued >= int64(scale.Target)
	c.load = s.peek(p.node, p.fn)
	s.stats.count(s, &s.stats.refusals, 1)
	s.back(c, eventRefused)
}

// publish updates the node's demand after a change to the pool's calls or starts.
func (p *pool) publish() {
	demand := p.Demand()
	p.node.demand += demand - p.demand
	p.demand = demand
}

// watch schedules the pool's next round of samples.
func (s *Sim) watch(p *pool) {
	at := s.now + int64(p.Pace())
	if p.sampleAt == 0 || at < p.sampleAt {
		p.sampleAt = at
		s.events.push(event{at: at, kind: eventSample, pool: p})
	}
}

// control is the executor's round of samples.
func (s *Sim) control(p *pool) {
	if s.now != p.sampleAt { // an earlier round has replaced it, or the node has failed
		return
	}
	p.sampleAt = 0
	s.active = p.ToObserve(s.active[:0], s.random.below)
	for _, sampled := range s.active {
		in := sampled.Owner.(*instance)
		if in.Busy() > 0 {
			s.takeReading(in)
		}
		if !s.fixed() {
			p.Observe(clock(s.now), sampled, s.inspect(in))
		}
	}
	p.Tick(clock(s.now))
	s.grow(p)
	if !p.Idle() {
		s.watch(p)
	}
}

// start queues the start of an instance. It returns false if there is no memory.
func (s *Sim) start(p *pool) bool {
	n := p.node
	memory := s.expected(n, p.fn)
	atMax := s.cfg.FixedMax > 0 && p.Counts().Instances() >= s.cfg.FixedMax
	if atMax || !s.makeRoom(n, memory) {
		return false
	}
	s.stats.count(s, &s.stats.starts, 1)
	in := s.newInstance(p)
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
	if in.Busy() > 0 {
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
		worth := in.clock + float64(in.Calls())*float64(p.Cost().Start)/1e6/(float64(in.memory)/(1<<20))
		if worth < lowest {
			smallest = p
			victim = in
			lowest = worth
		}
	}
	return smallest, victim, lowest
}

// idlest returns the least recently used idle instance.
func (p *pool) idlest() (idlest *instance) {
	for _, in := range p.all {
		if in.Busy() == 0 && (idlest == nil || in.lastUsed < idlest.lastUsed) {
			idlest = in
		}
	}
	return idlest
}

// stop stops an idle instance.
func (s *Sim) stop(p *pool, in *instance) {
	n := p.node
	s.charge(in, 0)
	p.all = remove(p.all, in)
	p.Exit(&in.Instance)
	p.publish()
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
