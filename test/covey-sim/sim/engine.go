package sim

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/covey-dev/covey/events/window"
	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/scheduler"
	"github.com/covey-dev/covey/test/covey-sim/workload"
)

// Config describes one run. Failures, FailFor and Entries are optional. DefaultConfig
// sets everything except Workload and Policy.
type Config struct {
	Workload workload.Workload
	Policy   Policy

	// Nodes is the cluster size. CPUs and Memory are each node's resources for
	// instances.
	Nodes  int
	CPUs   int
	Memory int64
	// Entries is the number of evenly spaced entry nodes; 0 means all. Each has its own
	// scheduler, which costs memory.
	Entries int

	// Hop is the one-way message latency.
	Hop time.Duration
	// Staleness is the gossip delay. Loads are published at this interval, and warm
	// announcements take 0.5 to 1.5 times as long.
	Staleness time.Duration

	// Queue is how many calls of a function may wait on a node.
	Queue int
	// TTL is how long an idle instance is kept in the absence of memory pressure.
	TTL time.Duration
	// Warmup is the initial fraction of the workload that is not measured, in [0,1).
	Warmup float64

	// Failures is the number of nodes that fail during measurement. Each stays down for
	// FailFor, and gossip detects it after DeadAfter.
	Failures  int
	FailFor   time.Duration
	DeadAfter time.Duration

	// FixedMax, if set, turns the scaling policy off for comparison. A node then starts up to so many
	// instances as soon as calls lack a slot, and fills each to its concurrency.
	FixedMax int

	// Warm gives each node a fixed pool of every function, as behind a load balancer: an event loop on each
	// CPU, or as many other instances as its calls need. Neither starts nor memory are limits.
	Warm bool

	// Seed seeds all randomness outside the workload.
	Seed uint64
}

// DefaultConfig returns the settings used for the published results. The caller sets
// Workload and Policy.
func DefaultConfig() Config {
	return Config{
		Nodes: 1000, CPUs: 4, Memory: 8 << 30,
		Hop: 50 * time.Microsecond, Staleness: time.Second,
		Queue: 128, TTL: 600 * time.Second, Warmup: 0.25,
		FailFor: 10 * time.Second, DeadAfter: 3 * time.Second, Seed: 1,
	}
}

// Validate reports every field that is missing or out of range.
func (c *Config) Validate() error {
	var errs []error
	check := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	check(c.Workload.Calls != nil, "Workload: has no calls")
	check(c.Policy.build != nil, "Policy: missing")
	check(c.Nodes > 0, "Nodes: %d is not positive", c.Nodes)
	check(c.CPUs > 0, "CPUs: %d is not positive", c.CPUs)
	check(c.Entries >= 0 && c.Entries <= c.Nodes, "Entries: %d is not in [0,Nodes]", c.Entries)
	check(c.Hop >= 0, "Hop: %v is negative", c.Hop)
	check(c.Staleness >= 0, "Staleness: %v is negative", c.Staleness)
	check(c.Queue > 0, "Queue: %d is not positive", c.Queue)
	check(c.TTL > 0, "TTL: %v is not positive", c.TTL)
	check(c.Warmup >= 0 && c.Warmup < 1, "Warmup: %v is not in [0,1)", c.Warmup)
	check(c.Failures >= 0 && c.Failures < c.Nodes, "Failures: %d is not in [0,Nodes)", c.Failures)
	for i, f := range c.Workload.Functions {
		check(f.Memory > 0 && max(f.Memory, f.Limit) <= c.Memory, "Workload: function %d needs %d bytes of %d", i, max(f.Memory, f.Limit), c.Memory)
	}
	return errors.Join(errs...)
}

const (
	// maxSends limits the nodes tried per call, as in node/invoke.
	maxSends = 12
	// retryAfter is how long a rejected client waits before retrying.
	retryAfter = int64(time.Second)
	// A policy returns nowhere if no node is available, and held if it has queued the
	// call itself.
	nowhere, held = int32(-1), int32(-2)
)

// call is a call in flight.
type call struct {
	at         int64 // first arrival time
	fetch      int64 // time off the CPU, before the work
	work       int64 // CPU time
	wait       int64 // time off the CPU, after the work
	delay      int64 // before it is sent next
	begun      int64 // when it got its slot
	request    scale.Call
	slot       scale.Slot
	in         *instance
	took       int64
	queued     int64 // when it started waiting for a slot
	fn         int32
	entry      int32
	node       int32
	sends      int
	index      int // in node.waiting
	tried      [maxSends]int32
	load       load
	cold       bool
	broken     bool
	failed     bool // its instance ran out of memory
	force      bool
	shed       bool   // from a queue, after a long wait
	overloaded bool   // refused, but would be accepted if forced
	soft       uint32 // bit mask of the tried nodes that were overloaded
	bound      bool
	decision   scheduler.Decision // of Covey's policy
	note       any                // owned by the other policies
	phase      phase
	delivery   delivery // of an event
}

// Sim is one run. It is not safe for concurrent use.
type Sim struct {
	cfg       Config
	functions []workload.Function
	nodes     []node
	entries   []int32
	policy    policy
	events    events
	now       int64
	serial    uint64
	random    random
	stats     stats
	gossip    gossip
	broker    broker
	spare     []*call
	active    []*scale.Instance // for reuse by control
	open      int               // unfinished calls
	ended     bool
	deploying bool
}

// Run simulates the whole workload, drains the calls in flight, and returns a report.
func Run(cfg Config) (*Report, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("configure simulation: %w", err)
	}
	cfg.Warm = cfg.Warm || cfg.Policy.free
	s := &Sim{cfg: cfg, random: random(cfg.Seed)}
	for _, f := range cfg.Workload.Functions {
		f.Limit = max(f.Limit, f.Memory)
		f.Concurrency = max(f.Concurrency, 1)
		s.functions = append(s.functions, f)
	}
	s.nodes = make([]node, cfg.Nodes)
	for i := range s.nodes {
		s.nodes[i] = node{
			id: int32(i), cpus: float64(cfg.CPUs) / float64(1+cfg.Workload.Neighbours), up: true, budget: cfg.Memory,
			pools: make([]*pool, len(s.functions)),
		}
	}
	entries := cfg.Entries
	if entries == 0 {
		entries = cfg.Nodes
	}
	for i := range entries {
		s.entries = append(s.entries, int32(i*cfg.Nodes/entries))
	}
	s.gossip = newGossip(s)
	s.stats = newStats(&s.cfg)
	s.planFailures()
	var err error
	if s.policy, err = cfg.Policy.build(s); err != nil {
		return nil, fmt.Errorf("build policy %s: %w", cfg.Policy.Name, err)
	}
	s.events.push(event{at: s.stats.from, kind: eventTick})
	s.events.push(event{at: reapEvery, kind: eventReap})
	cfg.Workload.Calls(func(in workload.Call) bool {
		s.until(int64(in.At))
		s.now = int64(in.At)
		c := s.call()
		c.at = s.now
		c.fetch = int64(in.Fetch)
		c.work = max(int64(in.Run), 1)
		c.fn = int32(in.Function) + s.version()
		c.wait = int64(in.Wait) + int64(float64(c.work)*s.functions[c.fn].Waits)
		s.open++
		s.stats.second(c).Calls++
		s.arrive(c)
		return true
	})
	s.drain()
	report := s.stats.report(s)
	report.Backlog = s.broker.report
	return report, nil
}

// version returns 1 once Workload.Deploy has moved the traffic. That waits until each node has as
// many instances of the new version as it had of the old.
func (s *Sim) version() int32 {
	if at := int64(s.cfg.Workload.Deploy); at == 0 || s.now < at {
		return 0
	}
	ready := true
	for i := range s.nodes {
		old := s.pool(&s.nodes[i], 0)
		next := s.pool(&s.nodes[i], 1)
		if !s.deploying {
			next.min = len(old.all) // the executor measures idle instances too
			next.observations = 1
			s.grow(next)
		}
		ready = ready && len(next.all) >= next.min
	}
	s.deploying = true
	if ready {
		return 1
	}
	return 0
}

// call returns a zeroed call, reusing one if possible.
func (s *Sim) call() *call {
	if n := len(s.spare); n > 0 {
		c := s.spare[n-1]
		s.spare = s.spare[:n-1]
		*c = call{}
		return c
	}
	return new(call)
}

// until handles all events up to time t.
func (s *Sim) until(t int64) {
	for len(s.events.list) > 0 && s.events.list[0].at <= t {
		e := s.events.pop()
		s.now = e.at
		s.handle(&e)
	}
}

// drain finishes the calls in flight. It has a time limit, in case a policy holds a
// call forever.
func (s *Sim) drain() {
	s.ended = true
	s.stats.close(s)
	limit := int64(s.cfg.Workload.Length + cmp.Or(10*s.cfg.Workload.Slack, time.Hour))
	for s.open > 0 && len(s.events.list) > 0 && s.now < limit {
		e := s.events.pop()
		s.now = e.at
		s.handle(&e)
	}
	s.stats.lost = s.open
}

func (s *Sim) handle(e *event) {
	switch e.kind {
	case eventCPU:
		s.work(&s.nodes[e.node], e.gen)
	case eventWake:
		if n := &s.nodes[e.node]; e.gen == n.life && e.call.phase != aborted {
			s.wake(n, e.call)
		}
	case eventDeliver:
		s.deliver(e.call)
	case eventReply:
		s.reply(e.call)
	case eventRefused:
		s.refused(e.call)
	case eventArrive:
		s.arrive(e.call)
	case eventSample:
		s.control(e.pool)
	case eventReady:
		if e.gen == s.nodes[e.node].life {
			s.addInstance(e.in)
		}
	case eventFail:
		s.fail(&s.nodes[e.node])
	case eventRecover:
		s.recover(&s.nodes[e.node])
	case eventTurn:
		if n := &s.nodes[e.node]; n.up {
			s.leave(n, nil)
		}
	case eventTick:
		s.tick()
	case eventReap:
		s.reap()
	case eventAsk:
		s.broker.asking = false
		s.leaseEvents()
	case eventImpatient:
		s.loseLine(e.call)
	case eventTimeout:
		s.timeOut(e.call)
	case eventPolicy:
		s.policy.event(s, e)
	}
}

// tick runs once per simulated second.
func (s *Sim) tick() {
	if s.ended {
		return
	}
	s.stats.sample(s)
	s.events.push(event{at: s.now + int64(time.Second), kind: eventTick})
}

// work completes a node's finished jobs.
func (s *Sim) work(n *node, gen uint32) {
	if gen != n.gen || !n.up {
		return
	}
	n.advance(s.now)
	s.publish(n)
	for n.done() {
		j := n.take()
		s.finished(n, &j)
	}
	s.policy.changed(s, n)
	s.arm(n)
}

// arrive submits a call through a random entry node, or gives an event to the broker.
func (s *Sim) arrive(c *call) {
	if s.cfg.Workload.Events {
		s.enqueue(c)
		s.leaseEvents()
		return
	}
	for range 100 {
		c.entry = s.entries[s.random.below(len(s.entries))]
		if s.nodes[c.entry].up {
			break
		}
	}
	c.sends = 0
	c.soft = 0
	c.shed = false
	s.place(c)
}

// place sends a call to the node that the policy chooses.
func (s *Sim) place(c *call) {
	to := nowhere
	if c.sends < maxSends {
		to = s.policy.place(s, c)
	}
	switch to {
	case held:
	case nowhere:
		s.stats.count(s, &s.stats.busy, 1)
		s.reject(c)
	default:
		s.send(c, to)
	}
}

// reject handles a call that no node would take.
func (s *Sim) reject(c *call) {
	if s.cfg.Workload.Slack > 0 {
		s.open--
		s.spare = append(s.spare, c)
		return
	}
	s.events.push(event{at: s.now + retryAfter, kind: eventArrive, call: c})
}

// send moves a call to a node.
func (s *Sim) send(c *call, to int32) {
	if c.sends > 0 {
		s.stats.count(s, &s.stats.forwards, 1)
	}
	c.node = to
	c.broken = false
	c.overloaded = false
	c.tried[c.sends] = to
	c.sends++
	at := s.now + c.delay
	remote := to != c.entry && !s.cfg.Policy.free
	c.delay = 0
	if remote {
		s.stats.count(s, &s.stats.messages, 2) // request and response
		at += int64(s.cfg.Hop)
	} else if at == s.now {
		s.deliver(c)
		return
	}
	s.events.push(event{at: at, kind: eventDeliver, call: c})
}

// deliver gives the call to its node.
func (s *Sim) deliver(c *call) {
	n := &s.nodes[c.node]
	if n.up {
		c.overloaded = !s.policy.accepts(s, n, c)
		if !c.overloaded && s.submit(n, c) {
			return
		}
	}
	c.broken = !n.up
	if n.up {
		c.load = s.peek(n, c.fn)
		s.stats.count(s, &s.stats.refusals, 1)
	}
	s.back(c, eventRefused)
}

// respond sends a finished call's response.
func (s *Sim) respond(n *node, c *call) {
	c.load = s.peek(n, c.fn)
	s.back(c, eventReply)
}

// back schedules a message to the call's entry node.
func (s *Sim) back(c *call, kind eventKind) {
	at := s.now
	if c.node != c.entry && !s.cfg.Policy.free {
		at += int64(s.cfg.Hop)
	}
	s.events.push(event{at: at, kind: kind, call: c})
}

// reply completes a call, unless its entry node has failed.
func (s *Sim) reply(c *call) {
	if !s.nodes[c.entry].up && !s.cfg.Policy.free {
		s.arrive(c) // the client retries through another entry node
		return
	}
	s.stats.done(s, c)
	if s.cfg.Workload.Events {
		s.broker.report.Last = time.Duration(s.now)
		s.endLease(c, window.Succeeded)
		s.leaseEvents()
	} else {
		s.policy.responded(s, c, false)
	}
	s.open--
	s.spare = append(s.spare, c)
}

// refused retries a refused call on another node.
func (s *Sim) refused(c *call) {
	if s.cfg.Workload.Events {
		s.returnEvent(c)
		return
	}
	s.policy.responded(s, c, true)
	if c.broken {
		s.gossip.cut(c.entry, c.node)
		s.stats.count(s, &s.stats.broken, 1)
	}
	if !s.nodes[c.entry].up {
		s.arrive(c)
		return
	}
	s.place(c)
}

// wasTried reports whether the call was already sent to node n.
func (c *call) wasTried(n int32) bool {
	for _, t := range c.tried[:c.sends] {
		if t == n {
			return true
		}
	}
	return false
}

// random is splitmix64.
type random uint64

func (r *random) next() uint64 {
	*r += 0x9e3779b97f4a7c15
	z := uint64(*r)
	z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9
	z = (z ^ (z >> 27)) * 0x94d049bb133111eb
	return z ^ (z >> 31)
}

// below returns a number in [0, n).
func (r *random) below(n int) int { return int((r.next() >> 33) * uint64(n) >> 31) }
