package sim

import (
	"cmp"
	"errors"
	"math"
	"slices"
)

var errNodeFailed = errors.New("the node has failed")

// node is a simulated machine. Running jobs share its CPUs equally, using at most one
// each. All jobs advance at the same rate, so one virtual clock per node determines
// when each finishes.
type node struct {
	id   int32
	cpus float64
	up   bool

	// v is the virtual time: the CPU nanoseconds that a job running since time zero
	// would have received. at is when it was last updated.
	v    float64
	at   int64
	jobs []job
	// waiting holds the calls that have a slot but need no CPU.
	waiting []*call
	// demand is the sum over its pools. A real node knows no more about its CPUs.
	demand float64
	// life counts the node's failures.
	life uint32
	// gen identifies the latest eventCPU. Older ones are ignored.
	gen uint32

	pools []*pool // by function; nil until first used
	used  []*pool // pools that have instances
	// idleUntil is the earliest time at which an idle instance can expire.
	idleUntil int64
	// memory is the part of budget that instances have reserved.
	memory, budget int64
	// inflation is greedy-dual's clock.
	inflation float64

	// busy is the total CPU time used, in nanoseconds.
	busy   float64
	starts startLimiter
}

// job is a running call or a starting instance.
type job struct {
	finish float64 // in the node's virtual time
	serial uint64
	call   *call // nil for a start
	in     *instance
}

// rate returns the fraction of a CPU that each job gets.
func (n *node) rate() float64 { return min(1, n.cpus/float64(len(n.jobs))) }

// advance brings the node's virtual time up to now.
func (n *node) advance(now int64) {
	if dt := now - n.at; dt > 0 {
		if len(n.jobs) > 0 {
			n.v += float64(dt) * n.rate()
			n.busy += float64(dt) * min(float64(len(n.jobs)), n.cpus)
		}
		n.at = now
	}
}

func (j *job) before(o *job) bool {
	return j.finish < o.finish || (j.finish == o.finish && j.serial < o.serial)
}

// add starts a job that needs work nanoseconds of CPU. The caller must advance the node
// first.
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

// take removes and returns the job that finishes first.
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

// next returns when the first job will finish at the current rate.
func (n *node) next() int64 {
	left := max((n.jobs[0].finish-n.v)/n.rate(), 0)
	return n.at + int64(math.Ceil(left))
}

// done reports whether the first job has finished, allowing half a nanosecond for
// rounding errors.
func (n *node) done() bool { return len(n.jobs) > 0 && n.jobs[0].finish <= n.v+0.5 }

// planFailures schedules the node failures.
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

// fail kills a node. A second call makes gossip declare it dead.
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
	lost = append(lost, n.waiting...)
	n.jobs = n.jobs[:0]
	n.waiting = nil
	n.demand = 0
	n.life++
	n.starts.holding = nil
	n.starts.waiting = nil
	for _, p := range n.pools {
		if p == nil {
			continue
		}
		for range p.RefuseAll(errNodeFailed) {
			d, _ := p.Next(clock(s.now))
			lost = append(lost, d.Call.Owner.(*call))
		}
		for _, in := range p.all {
			for c := in.unread.pop(); c != nil; c = in.unread.pop() {
				lost = append(lost, c)
			}
			if in.Busy() > 0 {
				s.stats.busyMemory(s, -in.memory)
			}
		}
		if len(p.all) > 0 {
			s.announce(p, false)
		}
		s.reset(p)
	}
	s.stats.memory(s, -n.memory)
	n.memory = 0
	n.used = n.used[:0]
	s.policy.changed(s, n)
	for _, c := range lost {
		c.broken = true
		s.back(c, eventRefused)
	}
}

// recover restarts a node with no instances.
func (s *Sim) recover(n *node) {
	n.up = true
	n.at = s.now
	s.gossip.dead[n.id] = false
	for k := range s.gossip.cuts {
		if int32(k) == n.id {
			delete(s.gossip.cuts, k)
		}
	}
	s.policy.membership(s, n.id, true)
	s.policy.changed(s, n)
}
