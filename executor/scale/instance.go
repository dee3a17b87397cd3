package scale

import (
	"cmp"
	"slices"
	"time"
)

// State is the stage of an instance's life.
type State int

// The states, in their order.
const (
	StateStarting State = iota
	StateReady
	// StateDraining gets no further calls.
	StateDraining
	StateDead
)

// Instance is what a pool knows of a process. The driver allocates it, and passes it to [Pool.Start].
type Instance struct {
	// Owner is for the driver.
	Owner any
	// Unhealthy instances get calls only if no other has room. The driver may change it at any time.
	Unhealthy bool

	state     State
	computing bool // its start counts in CPU.Starts
	readyAt   time.Time
	shared    bool
	forks     bool // see Startup.Forks
	window    Window
	open      bool // it is in instanceSet.open

	busy, longLived int    // its calls, and the WebSockets and event streams among them
	payload         int64  // their bytes
	calls           uint64 // ever begun
	finished        int    // since the latest sample
	tally           Tally
	backlog         instanceBacklog
}

// State returns the instance's state.
func (in *Instance) State() State { return in.state }

// Busy returns the number of its running calls.
func (in *Instance) Busy() int { return in.busy }

// LongLived returns how many of them are WebSockets or event streams.
func (in *Instance) LongLived() int { return in.longLived }

// InBacklog reports whether it has calls, and no client waits for any of them.
func (in *Instance) InBacklog() bool { return in.busy > 0 && in.backlog.running == in.busy }

// Calls returns how many calls it has ever got.
func (in *Instance) Calls() uint64 { return in.calls }

// Hold fixes the instance's window at the given size for a while, because it has refused a further call.
func (in *Instance) Hold(now time.Time, size int) { in.window.Hold(now, size) }

// Startup describes an instance that has become ready.
type Startup struct {
	// Took is the duration of its start.
	Took time.Duration
	// Concurrency is the most calls that it can run, and Window how many it gets until a sample allows more.
	// Both are at least 1.
	Concurrency, Window int
	// Memory is the bytes that its limit leaves for calls.
	Memory int64
	// Threads is the most threads that compute for its calls, or 0 if each call may have its own.
	Threads int
	// Forks means that it serves tasks with a process for each call, so another instance would add neither CPUs nor isolation.
	Forks bool
}

// Start adds an instance that is starting. The driver may start one without being asked.
func (p *Pool) Start(in *Instance) {
	p.instances.all = append(p.instances.all, in)
	p.instances.starting++
	p.declined = false
	p.SetComputing(in, true)
}

// SetComputing records whether a start was last seen to compute, or to wait. One that waits takes no CPU of the share.
func (p *Pool) SetComputing(in *Instance, computing bool) {
	switch {
	case computing && !in.computing:
		p.cpu.Starts++
	case !computing && in.computing:
		p.cpu.Starts--
		p.resize = true
	}
	in.computing = computing
}

// Ready puts a starting instance into service.
func (p *Pool) Ready(now time.Time, in *Instance, s Startup) {
	in.readyAt = now
	in.shared = p.limits.Concurrency > 1
	in.window = Window{ceiling: s.Concurrency, size: s.Window}
	in.backlog.memory = max(s.Memory, 1)
	in.backlog.threads = s.Threads
	in.forks = s.Forks
	for _, other := range p.instances.all {
		if other.state == StateReady && other.shared {
			in.window.Follow(&other.window)
			break
		}
	}
	p.setState(in, StateReady)
	if p.instances.ready == 1 {
		p.firstReady = now
	}
	p.meanCold = Average(p.meanCold, s.Took)
	p.queue.makePatient() // those that get no slot now wait behind running calls
	p.resize = true
}

// Retire takes an instance out of service. Its running calls keep their slots.
func (p *Pool) Retire(in *Instance) { p.setState(in, max(in.state, StateDraining)) }

// Exit removes an instance in any state. Its calls must still be finished.
func (p *Pool) Exit(in *Instance) {
	p.setState(in, StateDead)
	p.instances.all = slices.DeleteFunc(p.instances.all, func(other *Instance) bool { return other == in })
	p.resize = true
	p.trim = true
}

// Observe takes a sample of an instance. It fills in the fields of seen that count calls.
func (p *Pool) Observe(now time.Time, in *Instance, seen Observation) {
	if in.busy > 0 {
		p.cpu.Observe(seen.Runnable)
	}
	if !in.shared || in.state != StateReady {
		return
	}
	seen.Running = in.busy
	seen.Finished = in.finished
	seen.Read = min(seen.Read, in.busy)
	seen.Admitted = in.busy > 0 && p.events.events == p.instances.running
	in.finished = 0
	in.window.Observe(now, seen, p.cpu)
	seen.Running = in.tally.Running()
	p.work.Observe(seen)
	p.instances.update(in)
}

// Usage is a reading of the kernel's totals for an instance.
type Usage struct {
	// Ran and Waited are how long its threads have run, and waited for a CPU, since the previous reading.
	Ran, Waited time.Duration
	// Peak is the most bytes that it has used beyond those of its start.
	Peak int64
}

// Read takes a reading of an instance. It reports whether a backlog needs the next within ReadInterval.
func (p *Pool) Read(now time.Time, in *Instance, u Usage) (soon bool) {
	r := in.tally.Read(now, u.Ran, u.Waited)
	cpus := 0
	if in.shared {
		cpus = p.limits.CPUs
	}
	p.work.Add(now, r, cpus)
	p.readBacklog(now, in, r, u.Peak)
	return in.backlog.running > 0
}

func (p *Pool) setState(in *Instance, state State) {
	p.SetComputing(in, false)
	switch in.state {
	case StateStarting:
		p.instances.starting--
	case StateReady:
		p.instances.ready--
	case StateDraining, StateDead:
	}
	in.state = state
	if state == StateReady {
		p.instances.ready++
	}
	p.instances.update(in)
}

// choose returns the instance that should run a call now, or nil.
func (p *Pool) choose(now time.Time, c *Call) *Instance {
	passes := c.Class == Client && 2*p.events.running > p.instances.running
	if !passes && c.Class != Event && p.cpu.Saturated(p.instances.running, p.meanRun) {
		return nil
	}
	in := p.leastBusy(now, c)
	if in == nil && passes {
		in = p.besideBacklog(c)
	}
	return in
}

// leastBusy returns the healthy instance with the fewest calls, among the first p.spread that have room for the call.
func (p *Pool) leastBusy(now time.Time, c *Call) *Instance {
	call := p.work.Cost().Call
	withFewerCalls := func(a, b *Instance) *Instance {
		if a == nil || b.tally.Ahead(now, call) < a.tally.Ahead(now, call) {
			return b
		}
		return a
	}
	var healthy, unhealthy *Instance
	spread := p.spread
	for _, in := range slices.Backward(p.instances.open) {
		if !p.fits(now, in, c) || !p.hasMemory(in) {
			continue
		}
		if in.Unhealthy {
			unhealthy = withFewerCalls(unhealthy, in)
			continue
		}
		healthy = withFewerCalls(healthy, in)
		spread--
		if in.busy == 0 || spread <= 0 {
			break
		}
	}
	return cmp.Or(healthy, unhealthy) // if a database is down, all are unhealthy, but some pages still work
}

// besideBacklog returns a shared instance that would have room for a client's call without its backlog, or nil.
func (p *Pool) besideBacklog(c *Call) *Instance {
	for _, in := range p.instances.all {
		if in.state != StateReady || !in.shared || in.busy >= p.limits.Concurrency {
			continue
		}
		if in.busy-in.backlog.running < in.window.Limit() && p.fitsPayload(in, c) && p.hasMemory(in) {
			return in
		}
	}
	return nil
}

// fits reports whether a call may join those that an instance runs.
func (p *Pool) fits(now time.Time, in *Instance, c *Call) bool {
	crowded := c.Class != Client && in.busy > 0 && in.backlog.running >= p.company(now, in)
	return !crowded && p.fitsPayload(in, c)
}

func (p *Pool) fitsPayload(in *Instance, c *Call) bool {
	return in.busy == 0 || p.limits.Payload == 0 || in.payload+c.Payload <= p.limits.Payload
}

// hasMemory asks the driver, except for a version's only call.
func (p *Pool) hasMemory(in *Instance) bool {
	return p.HasMemory == nil || p.HasMemory(in) || p.instances.running == 0
}

// ramping counts the instances that would take the call once their window has grown.
func (p *Pool) ramping(now time.Time, c *Call) (n int) {
	for _, in := range p.instances.all {
		if in.state == StateReady && in.window.Ramping() && p.fits(now, in, c) {
			n++
		}
	}
	return n
}

// instanceSet holds a pool's instances.
type instanceSet struct {
	all  []*Instance // those that are not dead
	open []*Instance // those with a free slot, most recently full last

	ready, starting int
	// running counts their calls, and longLived the WebSockets and event streams among those.
	running, longLived int
}

// update keeps s.open true after a change to the instance's calls, window or state.
func (s *instanceSet) update(in *Instance) {
	switch open, last := in.state == StateReady && in.busy < in.window.Limit(), len(s.open)-1; {
	case open == in.open:
		return
	case open:
		s.open = append(s.open, in)
	case s.open[last] == in:
		s.open = slices.Delete(s.open, last, last+1)
	default:
		s.open = slices.DeleteFunc(s.open, func(other *Instance) bool { return other == in })
	}
	in.open = !in.open
}
