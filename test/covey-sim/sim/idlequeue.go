package sim

import "time"

// joinIdle implements join-idle-queue. A node with a free CPU notifies a random entry
// node, which sends it the next call. An entry node with an empty queue picks a random
// node.
type joinIdle struct {
	basePolicy
	queues [][]int32 // idle nodes, per entry node
	queued []bool    // per node: whether it is in a queue
}

func newJoinIdle(s *Sim) (policy, error) {
	p := &joinIdle{queues: make([][]int32, len(s.nodes)), queued: make([]bool, len(s.nodes))}
	for i := range s.nodes {
		p.notify(s, &s.nodes[i])
	}
	return p, nil
}

func (p *joinIdle) notify(s *Sim, n *node) {
	if p.queued[n.id] || !n.up || float64(len(n.jobs)) >= n.cpus {
		return
	}
	p.queued[n.id] = true
	to := s.entries[s.random.below(len(s.entries))]
	s.stats.count(s, &s.stats.messages, 1)
	s.events.push(event{at: s.now + int64(s.cfg.Hop), kind: eventPolicy, node: n.id, gen: uint32(to)})
}

func (p *joinIdle) event(_ *Sim, e *event) { p.queues[e.gen] = append(p.queues[e.gen], e.node) }

func (p *joinIdle) changed(s *Sim, n *node) { p.notify(s, n) }

func (p *joinIdle) place(s *Sim, c *call) int32 {
	for q := p.queues[c.entry]; len(q) > 0; q = p.queues[c.entry] {
		n := q[0]
		p.queues[c.entry] = q[1:]
		p.queued[n] = false
		if s.mayTry(c, n) {
			return n
		}
	}
	return s.any(c)
}

// pull implements pull-based scheduling. Idle instances register with the function's
// owner, which dispatches calls to them. If none is idle, the owner picks a node with
// few calls in flight. Going through the owner costs one hop.
type pull struct {
	basePolicy
	idle        [][]int32 // by function, nodes with an idle instance, newest last
	outstanding []int32   // calls in flight, per node
}

func newPull(s *Sim) (policy, error) {
	return &pull{idle: make([][]int32, len(s.functions)), outstanding: make([]int32, len(s.nodes))}, nil
}

func (p *pull) freed(s *Sim, q *pool, _ int64) {
	s.stats.count(s, &s.stats.messages, 1)
	s.events.push(event{at: s.now + int64(s.cfg.Hop), kind: eventPolicy, node: q.node.id, gen: uint32(q.fn)})
}

// event handles an idle instance's registration or a call reaching the owner.
func (p *pull) event(s *Sim, e *event) {
	if e.call == nil {
		p.idle[e.gen] = append(p.idle[e.gen], e.node)
		return
	}
	c := e.call
	to := nowhere
	for q := p.idle[c.fn]; len(q) > 0 && to < 0; q = p.idle[c.fn] {
		n := q[len(q)-1]
		p.idle[c.fn] = q[:len(q)-1]
		if s.mayTry(c, n) {
			to = n
		}
	}
	if to < 0 {
		for range 2 { // least connections among a sample, as in the paper
			if n := s.any(c); n >= 0 && (to < 0 || p.outstanding[n] < p.outstanding[to]) {
				to = n
			}
		}
	}
	if to < 0 {
		s.events.push(event{at: s.now + retryAfter, kind: eventArrive, call: c})
		return
	}
	p.outstanding[to]++
	s.send(c, to)
}

func (p *pull) place(s *Sim, c *call) int32 {
	s.stats.count(s, &s.stats.messages, 1)
	s.events.push(event{at: s.now + int64(s.cfg.Hop), kind: eventPolicy, call: c})
	return held
}

func (p *pull) responded(_ *Sim, c *call, _ bool) { p.outstanding[c.node]-- }

// lateBinding implements batch sampling with late binding. Two nodes get a reservation
// for each call, and the first with a free CPU fetches it.
type lateBinding struct {
	basePolicy
	waiting []callQueue // reservations, per node
	coming  []int       // calls fetched but not yet received, per node
}

// probes is how many nodes are asked for each call.
const probes = 2

func newLateBinding(s *Sim) (policy, error) {
	return &lateBinding{waiting: make([]callQueue, len(s.nodes)), coming: make([]int, len(s.nodes))}, nil
}

func (p *lateBinding) place(s *Sim, c *call) int32 {
	c.bound = false
	t := &ticket{call: c, at: c.at, round: s.now}
	c.note = t
	for range probes {
		n := s.any(c)
		if n < 0 {
			return nowhere
		}
		s.stats.count(s, &s.stats.messages, 1)
		s.events.push(event{at: s.now + int64(s.cfg.Hop), kind: eventPolicy, node: n, call: &call{note: t}})
	}
	return held
}

// ticket is a call's reservation. It outlives the call.
type ticket struct {
	call      *call
	at, round int64
	bound     bool
	misses    int
}

func (p *lateBinding) event(s *Sim, e *event) {
	t := e.call.note.(*ticket)
	switch {
	case e.gen == 1: // the fetched call reaches the node
		p.coming[e.node]--
		s.send(t.call, e.node)
	case !s.nodes[e.node].up:
		t.misses++
		if t.misses == probes && !t.bound {
			t.bound = true
			s.events.push(event{at: s.now + int64(10*time.Millisecond), kind: eventArrive, call: t.call})
		}
	default:
		p.waiting[e.node].push(e.call)
		p.fetch(s, &s.nodes[e.node])
	}
}

func (p *lateBinding) changed(s *Sim, n *node) { p.fetch(s, n) }

func (p *lateBinding) fetch(s *Sim, n *node) {
	q := &p.waiting[n.id]
	for q.len() > 0 && n.up && float64(len(n.jobs)+p.coming[n.id]) < n.cpus {
		r := q.pop()
		t := r.note.(*ticket)
		if t.bound {
			continue
		}
		t.bound = true
		p.coming[n.id]++
		s.stats.count(s, &s.stats.messages, 2)
		// The fetch costs a round trip, whose second half delivers the call.
		s.events.push(event{at: s.now + int64(s.cfg.Hop), kind: eventPolicy, node: n.id, gen: 1, call: r})
	}
}

// membership cancels the reservations on a dead node.
func (p *lateBinding) membership(s *Sim, n int32, up bool) {
	if up {
		return
	}
	for r := p.waiting[n].pop(); r != nil; r = p.waiting[n].pop() {
		t := r.note.(*ticket)
		t.misses++
		if t.misses == probes && !t.bound {
			t.bound = true
			s.events.push(event{at: s.now, kind: eventArrive, call: t.call})
		}
	}
}
