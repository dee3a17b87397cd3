package scale

import (
	"cmp"
	"math"
	"time"

	"github.com/covey-dev/covey/internal/capacity"
)

// This file is the part of a Pool that serves backlogs. See events/DESIGN.md.

// crowdedFor is how long fewer calls share an instance after one has run out of memory. It is the default idle TTL.
const crowdedFor = 10 * time.Minute

// eventState is a pool's state for the calls that no client waits for.
type eventState struct {
	policy Backlog
	// running counts events and nested calls. latest is what events was when the latest one began.
	running, events, latest int
	// nested counts the nested calls that run or wait, also for the function's concurrency limit.
	nested int
	// company and callBytes come from the latest instance that has finished a shared call.
	company   int
	callBytes int64
	// crowded bounds company until crowdedUntil, after an instance has run out of memory.
	crowded      int
	crowdedUntil time.Time
}

// instanceBacklog is the same for one instance.
type instanceBacklog struct {
	// most is the highest that running has been since it was last 0.
	running, most int
	// proven is the first argument of company, and company its latest result or 0.
	proven, company int
	memory          int64 // Startup.Memory
	threads         int   // Startup.Threads
	// unread is set if it has run a backlog's call since its latest reading.
	unread bool
}

// crowd is the company in which a call began.
type crowd struct {
	// node counts the events there, and instance the backlog's calls, both with this one. Nested calls do not count
	// for the node, because admission cannot lower their number, and the free retries would never end.
	node, instance int
}

// Failure says how an event has failed.
type Failure struct {
	// OutOfMemory means that its instance has exceeded its own limit.
	OutOfMemory, TimedOut bool
	// Took is the duration of the call.
	Took time.Duration
}

// CountNested adds to the number of a backlog's nested calls. Each counts from before it waits for the
// function's concurrency limit until it has ended.
func (p *Pool) CountNested(n int) {
	e := &p.events
	e.nested += n
	if n > 0 {
		e.policy.Nested(e.nested, e.events)
	}
}

// Crowded reports whether an event has failed because too many ran at once. If so, fewer run from now on.
// The slot may have been finished.
func (p *Pool) Crowded(now time.Time, s Slot, f Failure) bool {
	e := &p.events
	n := p.node()
	n.Running = max(s.crowd.node, e.latest)
	n.Events = n.Running
	company := max(s.crowd.instance, s.Instance.backlog.most)
	switch {
	case f.OutOfMemory && company > 1:
		if now.After(e.crowdedUntil) || company/2 < e.crowded {
			e.crowded = company / 2
		}
		e.crowdedUntil = now.Add(crowdedFor)
		return true
	case f.OutOfMemory: // this input is the cause, so the others may share instances again
		e.crowdedUntil = time.Time{}
		return false
	case f.Took > p.limits.Timeout/2 && e.policy.Starved(n): // its nested call may time out just before it
		return true
	}
	return f.TimedOut && e.policy.Crowded(now, n)
}

// Estimate returns what the backlog's calls have cost. It leaves Start to the driver.
func (p *Pool) Estimate() capacity.Estimate {
	cost := p.events.policy.Cost()
	return capacity.Estimate{Call: cost.Call, CPU: cost.CPU, CallBytes: p.events.callBytes}
}

// node describes the pool to Backlog.
func (p *Pool) node() Node {
	l := &p.limits
	n := Node{
		Running: p.events.running + p.queue.backlog.Len() + p.places.granted, Events: p.events.events + p.queue.events + p.places.granted,
		Slots: l.Max * l.Concurrency, Shared: l.Concurrency > 1,
		CPU: p.cpu, Timeout: l.Timeout, Known: Cost{Call: l.Estimate.Call, CPU: l.Estimate.CPU},
	}
	if l.Reserved > 0 {
		n.Slots = min(cmp.Or(n.Slots, l.Reserved), l.Reserved)
	}
	if p.work.Cost().Serial { // each event loop uses one CPU, and their number can about double during a start
		n.CPU.Share = min(n.CPU.Share, float64(2*p.instances.ready+1))
	}
	return n
}

// beginBacklog counts a backlog's call that has just got its slot.
func (p *Pool) beginBacklog(s *Slot) {
	e := &p.events
	e.running++
	if s.class == Event {
		e.events++
		e.latest = e.events
	}
	own := &s.Instance.backlog
	own.running++
	own.most = max(own.most, own.running)
	own.unread = true
	s.crowd = crowd{node: e.events, instance: own.running}
}

// endBacklog undoes beginBacklog. took is 0 unless the call ran to its end.
func (p *Pool) endBacklog(now time.Time, s Slot, took time.Duration) {
	in := s.Instance
	p.events.running--
	if s.class == Event {
		p.events.events--
	}
	in.backlog.running--
	if in.backlog.running == 0 && in.state == StateReady {
		in.backlog.most = 0
	}
	if took > 0 && s.class == Event {
		p.places.turnover.End(now, took)
	}
	if took > 0 {
		own := min(s.Handler, took)
		if own <= 0 {
			own = p.events.policy.own(took)
		}
		in.tally.Finished(own)
		p.events.policy.unread = true
		in.backlog.proven = max(in.backlog.proven, s.crowd.instance)
	}
}

// readBacklog passes a reading of an instance on to Backlog, and learns how many calls fit into its memory.
func (p *Pool) readBacklog(now time.Time, in *Instance, r Reading, peak int64) {
	b := &in.backlog
	if !b.unread { // a client's calls may cost something else entirely
		return
	}
	b.unread = b.running > 0
	p.events.policy.Add(now, r.ofCalls(b.threads))
	if b.proven == 0 || !in.shared {
		return
	}
	peak = max(peak, 1)
	used := float64(peak) / float64(b.memory)
	if r.finished > 0 || b.company == 0 {
		b.company = company(b.proven, used)
		if used > shortOfMemory/3 { // calls that have held their memory at different times may yet hold it together
			b.company = min(b.company, max(b.proven, 2))
		}
		p.events.callBytes = peak / int64(b.proven)
	} else { // the growth since then belongs to all running calls, and they may need more yet
		b.company = min(b.company, company(max(b.most, b.proven), used))
	}
	p.events.company = b.company
}

// company returns how many of a backlog's calls may share the instance.
func (p *Pool) company(now time.Time, in *Instance) int {
	n := cmp.Or(in.backlog.company, p.events.company, math.MaxInt)
	if known := p.limits.Estimate.CallBytes; n == math.MaxInt && known > 0 {
		n = company(1, float64(known)/float64(in.backlog.memory))
	}
	if now.Before(p.events.crowdedUntil) {
		n = min(n, p.events.crowded)
	}
	return n
}
