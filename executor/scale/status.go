package scale

import (
	"cmp"
	"time"

	"github.com/covey-dev/covey/internal/capacity"
)

// This file has the questions that a driver asks of a Pool.

// Counts is a snapshot of a pool's instances and calls.
type Counts struct {
	// Ready and Starting count instances, and Computing the starts that were not last seen to wait.
	Ready, Starting, Computing int
	// Running and Queued count calls. Clients and Patient count those of Queued that are so.
	Running, Queued, Clients, Patient int
	// InLine counts the events that wait for a place.
	InLine int
}

// Instances returns the number of instances that take calls, or soon will.
func (c Counts) Instances() int { return c.Ready + c.Starting }

// Counts returns the pool's counts.
func (p *Pool) Counts() Counts {
	return Counts{
		Ready: p.instances.ready, Starting: p.instances.starting, Computing: p.cpu.Starts,
		Running: p.instances.running, Queued: p.queue.len(), Clients: p.queue.clients.Len(), Patient: p.queue.patient,
		InLine: p.places.line.Len(),
	}
}

// Load describes the pool to the scheduler. It leaves the figures of the whole node at zero.
func (p *Pool) Load(now time.Time) capacity.Load {
	set := &p.instances
	open := len(set.open)
	if p.queue.len() > 0 {
		open = 0
	}
	slots := p.sample(now).slots()
	return capacity.Load{
		Instances: set.ready, Starting: set.starting, InFlight: set.running, LongLived: set.longLived, Queued: p.queue.len(),
		Free: max(set.ready*slots-set.running-p.queue.len(), open), Full: p.queue.clients.Len() >= p.overload.room(),
		Concurrency: slots, Cost: p.Cost(), Max: p.limits.Max, Queue: p.limits.Queue,
	}
}

// Cost returns what the recent calls and starts have taken.
func (p *Pool) Cost() capacity.Cost {
	cost := p.work.Cost()
	cost.Start = cmp.Or(p.meanCold, p.limits.Estimate.Start)
	return cost
}

// Demand returns the CPUs that the calls and starts want, by their mean cost.
func (p *Pool) Demand() float64 {
	if len(p.instances.all) == 0 { // a part of the demand only fades
		return 0
	}
	return p.work.Demand(p.computing(), p.cpu)
}

// CPU returns the latest samples of demand, and the version's share.
func (p *Pool) CPU() CPU { return p.cpu }

// CPUs returns how many of the version's threads have lately been running, and waiting for a CPU, on average.
func (p *Pool) CPUs(now time.Time) (running, waiting float64) { return p.work.CPUs(now) }

// Reason returns the reason for the latest decision on starts.
func (p *Pool) Reason() Reason { return p.reason }

// Overloaded reports whether the queue is being kept short.
func (p *Pool) Overloaded() bool { return p.overload.limit > 0 }

// Waited returns how long the first call in the queue has waited behind other calls, or 0 if none waits.
func (p *Pool) Waited(now time.Time) time.Duration {
	if p.queue.len() == 0 {
		return 0
	}
	return p.waited(now, p.queue.first())
}

// Keep returns how many instances should stay even if they are idle, because they would only start again.
func (p *Pool) Keep(now time.Time) int { return p.work.Keep(now, p.cpu.Share) }

// TakeNeed returns the most instances that the calls have needed since the previous TakeNeed.
func (p *Pool) TakeNeed(now time.Time) int {
	n := p.need.Take(p.sample(now), p.work.Cost(), p.limits.CPUs)
	if p.meanRun == 0 && p.instances.running+p.queue.len() == 0 { // its calls have failed, so nothing is left for later
		p.need = Need{}
	}
	return max(n, min(p.instances.running, 1))
}

// Pace returns the time between two rounds of samples. They cost CPU time, so they are rare while
// the version has few calls.
func (p *Pool) Pace() time.Duration {
	switch {
	case p.queue.len() > 0:
		return Interval
	case float64(p.computing()) > manyCalls*p.cpu.Share:
		return MaxLag / 4
	}
	return MaxLag
}

// ToObserve appends the instances that the next round should sample. random returns a number in [0, n). They are
// chosen at random, because instances that began together also compute and wait together.
func (p *Pool) ToObserve(list []*Instance, random func(n int) int) []*Instance {
	first := len(list)
	for _, in := range p.instances.all {
		if in.busy > 0 || in.state == StateReady && !in.open {
			list = append(list, in)
		}
	}
	active := list[first:]
	batch := min(len(active), max(p.limits.CPUs, 2))
	for i := range batch {
		j := i + random(len(active)-i)
		active[i], active[j] = active[j], active[i]
	}
	return list[:first+batch]
}

// Idle reports whether the pool needs no rounds until its next call.
func (p *Pool) Idle() bool {
	return p.instances.running+p.queue.len()+p.places.line.Len() == 0 && len(p.instances.open) == p.instances.ready && !p.Overloaded()
}
