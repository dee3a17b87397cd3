package sim

import (
	"cmp"
	"math"
	"slices"
)

// node is a simulated machine. Its processors are shared equally by the jobs that
// run, each of which can use one at most. All jobs advance at one rate, so one
// virtual clock per node tells when each is done.
type node struct {
	id   int32
	cpus float64
	up   bool

	// v is the processor time that a job since the beginning would have got, in
	// nanoseconds, as of at.
	v    float64
	at   int64
	jobs []job
	// calls is how many of the jobs are calls, and not starts.
	calls int
	// gen is the newest eventCPU; older ones are void.
	gen uint32

	pools []*pool // by function; nil where there never was one
	used  []*pool // those with instances
	// idleUntil is a time before which no instance was idle for too long.
	idleUntil int64
	// memory is reserved by instances, of budget.
	memory, budget int64
	// inflation is greedy-dual's clock.
	inflation float64

	// busy is the processor time spent so far, and crowded the time in which jobs had to
	// share processors, in nanoseconds.
	busy, crowded float64
	turns         turns
}

// job is a call that runs or an instance that starts.
type job struct {
	finish float64 // in the node's virtual time
	serial uint64
	call   *call // nil for a start
	in     *instance
	begun  int64
}

// rate is how fast each job advances.
func (n *node) rate() float64 { return min(1, n.cpus/float64(len(n.jobs))) }

// advance brings the node's virtual time up to now.
func (n *node) advance(now int64) {
	if dt := now - n.at; dt > 0 {
		if len(n.jobs) > 0 {
			n.v += float64(dt) * n.rate()
			n.busy += float64(dt) * min(float64(len(n.jobs)), n.cpus)
			if float64(len(n.jobs)) > n.cpus {
				n.crowded += float64(dt)
			}
		}
		n.at = now
	}
}

func (j *job) before(o *job) bool {
	return j.finish < o.finish || (j.finish == o.finish && j.serial < o.serial)
}

// add starts a job of so much processor time. The node is advanced to now.
func (n *node) add(j job, work int64) {
	j.finish = n.v + float64(max(work, 1))
	n.jobs = append(n.jobs, j)
	i := len(n.jobs) - 1
	for i > 0 {
		parent := (i - 1) / 2
		if !j.before(&n.jobs[parent]) {
			break
		}
		n.jobs[i] = n.jobs[parent]
		i = parent
	}
	n.jobs[i] = j
}

// take removes the job that is done first.
func (n *node) take() job {
	top := n.jobs[0]
	last := n.jobs[len(n.jobs)-1]
	n.jobs = n.jobs[:len(n.jobs)-1]
	if len(n.jobs) == 0 {
		return top
	}
	i := 0
	for {
		c := 2*i + 1
		if c >= len(n.jobs) {
			break
		}
		if c+1 < len(n.jobs) && n.jobs[c+1].before(&n.jobs[c]) {
			c++
		}
		if !n.jobs[c].before(&last) {
			break
		}
		n.jobs[i] = n.jobs[c]
		i = c
	}
	n.jobs[i] = last
	return top
}

// next is when the first job will be done if nothing changes before.
func (n *node) next() int64 {
	left := max((n.jobs[0].finish-n.v)/n.rate(), 0)
	return n.at + int64(math.Ceil(left))
}

// done reports whether the first job is done at the node's virtual time. Half a
// nanosecond forgives what floating point lost.
func (n *node) done() bool { return len(n.jobs) > 0 && n.jobs[0].finish <= n.v+0.5 }

// planFailures chooses who dies and when.
func (s *Sim) planFailures() {
	r := random(s.cfg.Seed ^ 0xdead)
	span := int64(s.cfg.Workload.Length) - s.stats.from
	chosen := map[int32]bool{}
	for i := range s.cfg.Failures {
		n := int32(r.below(len(s.nodes)))
		for chosen[n] {
			n = int32(r.below(len(s.nodes)))
		}
		chosen[n] = true
		at := s.stats.from + span*int64(i+1)/int64(s.cfg.Failures+2)
		s.events.push(event{at: at, kind: eventFail, node: n})
		s.events.push(event{at: at + int64(s.cfg.DeadAfter), kind: eventFail, node: n, gen: 1})
		s.events.push(event{at: at + int64(s.cfg.FailFor), kind: eventRecover, node: n})
	}
}

// fail ends a node; the second time it only makes the death known.
func (s *Sim) fail(n *node) {
	if !n.up {
		s.gossip.dead[n.id] = true
		s.policy.membership(s, n.id, false)
		return
	}
	n.advance(s.now)
	n.up = false
	n.gen++
	var lost []*call
	slices.SortFunc(n.jobs, func(a, b job) int { return cmp.Compare(a.serial, b.serial) })
	for _, j := range n.jobs {
		if j.call != nil {
			lost = append(lost, j.call)
		}
	}
	n.jobs, n.calls = n.jobs[:0], 0
	n.turns.holding, n.turns.waiting = nil, nil
	for _, p := range n.pools {
		if p == nil {
			continue
		}
		s.policy.failed(s, p)
		for c := p.queue.pop(); c != nil; c = p.queue.pop() {
			lost = append(lost, c)
		}
		for _, in := range p.all {
			if in.busy > 0 {
				s.stats.busyMemory(s, -s.functions[p.fn].memory)
			}
		}
		if len(p.all) > 0 {
			s.warmth(p, false)
		}
		p.all, p.free, p.starting, p.inFlight, p.listed = nil, nil, 0, 0, false
	}
	s.stats.memory(s, -n.memory)
	n.memory, n.used = 0, n.used[:0]
	s.policy.changed(s, n)
	for _, c := range lost {
		c.broken = true
		s.back(c, eventRefused)
	}
}

// recover brings a node back, empty.
func (s *Sim) recover(n *node) {
	n.up, n.at = true, s.now
	s.gossip.dead[n.id] = false
	for k := range s.gossip.cuts {
		if int32(k) == n.id {
			delete(s.gossip.cuts, k)
		}
	}
	s.policy.membership(s, n.id, true)
	s.policy.changed(s, n)
}
