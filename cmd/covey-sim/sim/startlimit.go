package sim

import (
	"time"

	"github.com/covey-dev/covey/internal/fairshare"
	"github.com/covey-dev/covey/internal/startlimit"
)

const (
	// measureEvery is the interval between CPU pressure measurements, and startBurst is
	// how long a start may hold its slot. Both match package executor.
	measureEvery = int64(200 * time.Millisecond)
	startBurst   = int64(250 * time.Millisecond)
)

// startLimiter limits concurrent starts on a node with the same code as package
// executor. The limit follows CPU pressure, and functions with the fewest recent starts
// go first.
type startLimiter struct {
	limit   startlimit.Limit
	shares  fairshare.Shares[int32]
	holding []*instance // in admission order
	waiting []*instance
	wanted  bool // a start waited since the last measurement

	measured  int64
	contended float64 // node.contended at the last measurement
}

// clock converts simulated time to a time.Time.
func clock(now int64) time.Time { return time.Unix(0, now) }

// observe catches up on the measurements that are due.
func (t *startLimiter) observe(n *node, now int64) {
	due := (now - t.measured) / measureEvery
	if due == 0 {
		return
	}
	n.advance(now)
	pressure := (n.contended - t.contended) / float64(now-t.measured)
	for range min(due, 32) {
		t.limit.Observe(pressure, t.wanted, clock(now))
	}
	t.measured, t.contended, t.wanted = now, n.contended, len(t.waiting) > 0
	t.shares.Forget(clock(now))
}

// queue adds an instance to the start queue.
func (s *Sim) queue(n *node, in *instance) {
	n.starts.waiting = append(n.starts.waiting, in)
	s.serve(n)
}

// serve admits queued starts while slots are free.
func (s *Sim) serve(n *node) {
	t := &n.starts
	t.observe(n, s.now)
	for len(t.waiting) > 0 && len(t.holding) < t.limit.Now(clock(s.now)) {
		at := 0
		if len(t.waiting) > 1 {
			fn, _ := t.shares.Least(func(yield func(int32) bool) {
				for _, in := range t.waiting {
					if !yield(in.p.fn) {
						return
					}
				}
			}, clock(s.now))
			for t.waiting[at].p.fn != fn {
				at++
			}
		}
		in := t.waiting[at]
		t.waiting = append(t.waiting[:at], t.waiting[at+1:]...)
		if !s.cfg.Policy.Bound && !s.confirm(in) {
			continue
		}
		t.holding = append(t.holding, in)
		t.shares.Hold(in.p.fn, 1, clock(s.now))
		in.began = s.now
		n.starting++
		s.begin(n, job{in: in}, s.functions[in.p.fn].cold)
		s.events.push(event{at: s.now + startBurst, kind: eventTurn, node: n.id})
	}
	t.wanted = t.wanted || len(t.waiting) > 0
}

// confirm reports whether an admitted start is still needed, and cancels it if not.
func (s *Sim) confirm(in *instance) bool {
	p := in.p
	pending := p.starting - 1
	if p.prestart || (len(p.all) == 0 && pending == 0) || p.queue.len() > pending*s.functions[p.fn].concurrency {
		p.prestart = false
		return true
	}
	p.starting--
	s.charge(in, 0)
	return false
}

// leave releases the slot of a ready instance. It also releases slots held longer than
// startBurst, because those starts are probably not waiting for a CPU.
func (s *Sim) leave(n *node, ready *instance) {
	t := &n.starts
	kept := t.holding[:0]
	for _, in := range t.holding {
		if in != ready && s.now-in.began < startBurst {
			kept = append(kept, in)
			continue
		}
		t.shares.Hold(in.p.fn, -1, clock(s.now))
	}
	clear(t.holding[len(kept):])
	t.holding = kept
	s.serve(n)
}
