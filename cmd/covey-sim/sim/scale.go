package sim

import (
	"time"

	"github.com/covey-dev/covey/executor/scale"
)

// queueWait is the executor's limit on the time in a queue.
const queueWait = 15 * time.Second

// fixed reports whether instances take their whole concurrency at once.
func (s *Sim) fixed() bool { return s.cfg.FixedMax > 0 || s.cfg.Warm }

// sample describes a pool to the scaling policy.
func (s *Sim) sample(p *pool) scale.Sample {
	neighbours := s.cfg.Workload.Neighbours
	p.cpu.Share = scale.Share(s.cfg.CPUs, float64(neighbours*s.cfg.CPUs), neighbours)
	in := scale.Sample{
		Ready: len(p.all), Starting: p.starting, Ramping: p.ramping, Min: p.min, Concurrency: s.functions[p.fn].Concurrency,
		Running: p.inFlight, Queued: p.queue.len(), Arrivals: p.admission.Arrivals(), Events: s.cfg.Workload.Events,
		Call: time.Duration(p.meanRun), Start: time.Duration(p.meanCold), CallCPU: p.work.Cost().CPU, CPU: p.cpu, WarmingUp: p.work.WarmingUp(),
	}
	if in.Queued > 0 {
		in.Oldest = time.Duration(s.now - p.queue.oldest().queued)
	}
	if in.Ready > 0 {
		in.Warm = time.Duration(s.now - p.firstReady)
	}
	return in
}

// grow starts the instances that the policy asks for.
func (s *Sim) grow(p *pool) {
	in := s.sample(p)
	if in.Events {
		in.Ramping = p.rampingForEvents()
	}
	p.work.Complete(&in, clock(s.now), in.Running)
	p.spread = in.Spread()
	n, _ := scale.Starts(in)
	if s.fixed() {
		p.spread = len(p.all)
		n = max((in.Queued+in.Concurrency-1)/in.Concurrency, in.Min-in.Ready) - in.Starting
	}
	for n > 0 && s.start(p) {
		n--
	}
}

// watch schedules the pool's next sample.
func (s *Sim) watch(p *pool) {
	at := s.now + int64(scale.Pace(p.queue.len(), p.inFlight, float64(s.cfg.CPUs)))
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
	s.active = s.active[:0]
	for _, in := range p.all {
		if in.busy > 0 || in.window.Limit() == 0 {
			s.active = append(s.active, in)
		}
	}
	sampled := min(len(s.active), scale.Batch(s.cfg.CPUs))
	for i := range sampled {
		j := i + s.random.below(len(s.active)-i)
		s.active[i], s.active[j] = s.active[j], s.active[i]
		s.observe(s.active[i])
	}
	if !s.cfg.Workload.Events {
		p.admission.Observe(clock(s.now), s.sample(p))
	}
	for in := s.sample(p); in.Queued > p.admission.Limit() || min(in.Oldest, in.Warm) > queueWait; in = s.sample(p) {
		c := p.queue.pop()
		c.shed = s.now-c.queued >= int64(scale.Target)
		c.load = s.peek(p.node, p.fn)
		s.back(c, eventRefused)
	}
	s.serveQueue(p, 0)
	s.grow(p)
	if sampled+p.queue.len() > 0 || p.admission.Overloaded() {
		s.watch(p)
	}
}

// observe takes a sample of one instance.
func (s *Sim) observe(in *instance) {
	p := in.p
	seen := s.inspect(in)
	if in.busy > 0 {
		p.cpu.Observe(seen.Runnable)
		s.takeReading(in)
		p.publish()
	}
	if s.functions[p.fn].Concurrency == 1 || s.fixed() {
		return
	}
	if in.window.Ramping() {
		p.ramping--
	}
	in.window.Observe(clock(s.now), seen, p.cpu)
	p.work.Observe(seen)
	if in.window.Ramping() {
		p.ramping++
	}
	s.offer(in, 0)
}

// publish updates the node's demand after a change to the pool's calls or starts.
func (p *pool) publish() {
	demand := p.work.Demand(p.inFlight, p.cpu)
	p.node.demand += demand - p.demand
	p.demand = demand
}
