package sim

import (
	"time"

	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/test/covey-sim/workload"
)

const (
	// forkCost is the CPU time that the start of a worker takes.
	forkCost = int64(3 * time.Millisecond)
	// preemption is how long Go runs a goroutine before the next.
	preemption = int64(10 * time.Millisecond)
)

// instance is one execution environment.
type instance struct {
	scale.Instance
	p        *pool
	memory   int64 // what it is charged
	lastUsed int64
	asked    int64 // when the start was requested
	began    int64 // when the start began
	clock    float64

	// What happens inside.
	unread    callQueue
	computing int
	holding   int     // calls that hold their memory
	finish    float64 // of its latest job, in the node's virtual time
	workers   int
	pinged    int64 // when the unanswered ping was sent, or 0
	pong      int64 // when it is answered

	// events holds its running events, with the order of their beginning. peak is the most that have held their memory at once.
	events map[*call]uint64
	peak   int

	readAt, readEvery int64

	// What the kernel has counted since the latest reading, up to countedAt and the virtual time countedV.
	ran, wanted float64
	countedAt   int64
	countedV    float64
}

// phase is what a call does in its instance.
type phase uint8

const (
	outside phase = iota
	unread
	fetching
	fetched // an event loop has yet to get back to it
	computing
	waiting
	aborted
)

// newInstance adds a starting instance to the pool.
func (s *Sim) newInstance(p *pool) *instance {
	in := &instance{p: p, asked: s.now, lastUsed: s.now, clock: p.node.inflation}
	in.Owner = in
	p.Start(&in.Instance)
	return in
}

// run gives a call to the instance of its slot.
func (s *Sim) run(c *call, slot scale.Slot) {
	in := slot.Instance.Owner.(*instance)
	p := in.p
	if in.Busy() == 1 {
		s.stats.busyMemory(s, in.memory)
	}
	p.publish()
	f := &s.functions[p.fn]
	c.cold = c.cold || slot.Cold
	c.slot = slot
	c.in = in
	c.begun = s.now
	c.phase = unread
	if c.fetch == 0 {
		in.holding++
	}
	if s.cfg.Workload.Events && !s.fixed() {
		s.beginEvent(c)
	} else {
		c.failed = f.Memory+int64(in.Busy())*f.CallMemory > f.Limit
	}
	in.unread.push(c)
	s.read(in)
}

// read begins the calls that the instance has a thread for.
func (s *Sim) read(in *instance) {
	kind := s.functions[in.p.fn].Kind
	for in.unread.len() > 0 {
		begun := in.Busy() - in.unread.len()
		if kind == workload.EventLoop && in.computing > 0 {
			return
		}
		if kind == workload.SyncServer && begun == workload.SyncWorkers {
			return
		}
		c := in.unread.pop()
		work := c.work
		if kind == workload.Workers && begun == in.workers {
			in.workers++
			work += forkCost
		}
		if c.fetch > 0 && c.phase == unread {
			s.sleep(c, fetching, c.fetch)
		} else {
			s.compute(c, work)
		}
	}
}

// compute puts a call on the CPUs.
func (s *Sim) compute(c *call, work int64) {
	in := c.in
	c.phase = computing
	s.account(in)
	in.computing++
	s.begin(in.p.node, job{call: c, in: in}, work)
	in.finish = in.p.node.v + float64(work)
}

// sleep makes a call wait off the CPUs.
func (s *Sim) sleep(c *call, why phase, length int64) {
	n := c.in.p.node
	c.phase = why
	c.index = len(n.waiting)
	n.waiting = append(n.waiting, c)
	s.events.push(event{at: s.now + length, kind: eventWake, node: n.id, gen: n.life, call: c})
}

// runnable returns how many of the instance's threads want a CPU.
func (s *Sim) runnable(in *instance) int {
	if s.functions[in.p.fn].Kind == workload.Goroutines {
		return min(in.computing, s.cfg.CPUs)
	}
	return in.computing
}

// account brings the kernel's totals up to date. Call it before in.computing changes.
func (s *Sim) account(in *instance) {
	n := in.p.node
	n.advance(s.now)
	in.ran += float64(in.computing) * (n.v - in.countedV)
	in.wanted += float64(s.runnable(in)) * float64(s.now-in.countedAt)
	in.countedAt = s.now
	in.countedV = n.v
}

// takeReading reads the kernel's totals if that is due, which is ever less often, as in package executor.
func (s *Sim) takeReading(in *instance) {
	if s.now < in.readAt+in.readEvery {
		return
	}
	in.readAt = s.now
	in.readEvery = min(2*max(in.readEvery, int64(scale.Interval)), int64(scale.ReadInterval))
	s.account(in)
	peak := int64(in.peak) * s.functions[in.p.fn].CallMemory
	in.p.Read(clock(s.now), &in.Instance, scale.Usage{Ran: time.Duration(in.ran), Waited: time.Duration(in.wanted - in.ran), Peak: peak})
	in.ran = 0
	in.wanted = 0
}

// inspect returns what a real node would see of the instance.
func (s *Sim) inspect(in *instance) scale.Observation {
	f := &s.functions[in.p.fn]
	seen := scale.Observation{Runnable: s.runnable(in), Workers: in.workers}
	if f.CallMemory > 0 {
		seen.Memory = float64(int64(in.holding)*f.CallMemory) / float64(f.Limit-f.Memory)
	}
	switch {
	case f.Kind == workload.SyncServer:
		seen.Read = in.Busy() - in.unread.len()
		if seen.Read < in.Busy() {
			seen.Lag = time.Duration(s.now - in.unread.oldest().begun)
		}
	case in.pinged == 0:
		in.pong = s.now + s.backlog(in)
		in.pinged = s.now
	case s.now < in.pong && in.computing > 0:
		seen.Lag = time.Duration(s.now - in.pinged)
	default:
		in.pinged = 0
		seen.Read = in.Busy()
	}
	return seen
}

// backlog returns how long a ping waits behind the instance's calls.
func (s *Sim) backlog(in *instance) int64 {
	n := in.p.node
	f := &s.functions[in.p.fn]
	var work float64
	switch {
	case f.Kind == workload.Goroutines && in.computing >= s.cfg.CPUs:
		work = float64(min(int64(f.Mean), preemption))
	case f.Kind == workload.EventLoop:
		n.advance(s.now)
		work = max(in.finish-n.v, 0)
		for _, c := range in.unread.list[in.unread.head:] {
			work += float64(c.work)
		}
	}
	return int64(work / n.rate())
}

// finished is called when a node's job is done.
func (s *Sim) finished(n *node, j *job) {
	c := j.call
	in := j.in
	if c == nil {
		s.started(n, in)
		return
	}
	s.account(in)
	in.computing--
	if c.wait == 0 {
		s.complete(n, c)
		return
	}
	s.sleep(c, waiting, c.wait)
	s.read(in)
}

// wake ends a call's wait.
func (s *Sim) wake(n *node, c *call) {
	n.stopWaiting(c)
	if c.phase == waiting {
		s.complete(n, c)
		return
	}
	in := c.in
	in.holding++
	if s.functions[c.fn].Kind == workload.EventLoop {
		c.phase = fetched
		in.unread.push(c)
		s.read(in)
	} else {
		s.compute(c, c.work)
	}
	s.checkMemory(in)
}

func (n *node) stopWaiting(c *call) {
	last := n.waiting[len(n.waiting)-1]
	n.waiting[c.index] = last
	last.index = c.index
	n.waiting = n.waiting[:len(n.waiting)-1]
}

// complete ends a call and frees its slot. Each call is an observation of its instance's memory.
func (s *Sim) complete(n *node, c *call) {
	in := c.in
	p := c.in.p
	c.took = s.now - c.begun
	p.observations++
	if !s.cfg.Warm {
		s.charge(in, s.expected(n, p.fn))
	}
	s.release(c, time.Duration(max(c.took, 1)))
	s.read(in)
	s.offer(in, 0)
	s.respond(n, c)
}

// offer gives the instance's free slots to queued calls. cold is its start time if it is new.
func (s *Sim) offer(in *instance, cold int64) {
	s.carryOut(in.p)
	if in.Busy() < s.functions[in.p.fn].Concurrency {
		s.policy.freed(s, in.p, cold)
	}
}

// release frees a call's slot. took is 0 unless it has run to its end.
func (s *Sim) release(c *call, took time.Duration) {
	in := c.in
	p := in.p
	if c.fetch == 0 || c.phase > fetching {
		in.holding--
	}
	c.phase = outside
	delete(in.events, c)
	in.lastUsed = s.now
	in.clock = p.node.inflation
	c.slot.Handler = took
	p.Finish(clock(s.now), c.slot, took)
	s.takeReading(in)
	p.publish()
	if in.Busy() == 0 {
		s.stats.busyMemory(s, -in.memory)
	}
}

// started is called when a start has finished computing.
func (s *Sim) started(n *node, in *instance) {
	in.p.SetComputing(&in.Instance, false)
	in.p.publish()
	s.leave(n, in)
	if wait := int64(s.functions[in.p.fn].ColdWait); wait > 0 {
		s.events.push(event{at: s.now + wait, kind: eventReady, node: n.id, gen: n.life, in: in})
		s.grow(in.p)
		return
	}
	s.addInstance(in)
}

// addInstance puts a started instance into service and gives it any queued calls.
func (s *Sim) addInstance(in *instance) {
	p := in.p
	s.ready(in)
	if !p.listed {
		p.listed = true
		p.node.used = append(p.node.used, p)
	}
	if len(p.all) == 1 {
		s.announce(p, true)
	}
	p.Configure(s.limits(p))
	s.offer(in, s.now-in.asked)
	s.grow(p)
}

// ready tells the pool that an instance takes calls.
func (s *Sim) ready(in *instance) {
	p := in.p
	f := &s.functions[p.fn]
	started := scale.Startup{Took: time.Duration(s.now - in.asked), Concurrency: f.Concurrency, Window: 1, Memory: f.Limit - f.Memory}
	if s.fixed() {
		started.Window = f.Concurrency
	}
	in.lastUsed = s.now
	p.Ready(clock(s.now), &in.Instance, started)
	p.all = append(p.all, in)
}
