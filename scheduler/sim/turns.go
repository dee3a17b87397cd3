package sim

import (
	"time"

	"github.com/covey-dev/covey/internal/fairshare"
	"github.com/covey-dev/covey/internal/startlimit"
)

const (
	// measureEvery is how often a node measures the contention of its processors, and
	// startBurst how long a start may hold its turn: both as in package executor.
	measureEvery = int64(200 * time.Millisecond)
	startBurst   = int64(250 * time.Millisecond)
)

// turns lets the instances of a node start a few at a time, by the code that decides it
// in package executor: as many as the processors have room for, those functions first
// that had the fewest turns of late.
type turns struct {
	limit   startlimit.Limit
	shares  fairshare.Shares[int32]
	holding []*instance // in the order in which their turns came
	waiting []*instance
	wanted  bool // a start waited since the last measurement

	measured int64
	crowded  float64 // node.crowded then
}

// clock is the simulated time for code that wants a real one.
func clock(now int64) time.Time { return time.Unix(0, now) }

// observe makes the measurements that were due since the last one.
func (t *turns) observe(n *node, now int64) {
	due := (now - t.measured) / measureEvery
	if due == 0 {
		return
	}
	n.advance(now)
	pressure := (n.crowded - t.crowded) / float64(now-t.measured)
	for range min(due, 32) {
		t.limit.Observe(pressure, t.wanted, clock(now))
	}
	t.measured, t.crowded, t.wanted = now, n.crowded, len(t.waiting) > 0
	t.shares.Forget(clock(now))
}

// queue lets an instance start when its turn comes.
func (s *Sim) queue(n *node, in *instance) {
	n.turns.waiting = append(n.turns.waiting, in)
	s.serve(n)
}

// serve gives out the turns that are free.
func (s *Sim) serve(n *node) {
	t := &n.turns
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
		s.begin(n, job{in: in}, s.functions[in.p.fn].cold)
		s.events.push(event{at: s.now + startBurst, kind: eventTurn, node: n.id})
	}
	t.wanted = t.wanted || len(t.waiting) > 0
}

// confirm tells whether a start whose turn has come still has a purpose, and takes it
// off the books if not.
func (s *Sim) confirm(in *instance) bool {
	p := in.p
	pending := p.starting - 1
	if (len(p.all) == 0 && pending == 0) || p.queue.len() > pending*s.functions[p.fn].concurrency {
		return true
	}
	p.starting--
	p.node.memory -= s.functions[p.fn].memory
	s.stats.memory(s, -s.functions[p.fn].memory)
	return false
}

// leave gives back the turn of an instance that is ready, or of all that have had it for
// long enough: those probably wait for something else than a processor.
func (s *Sim) leave(n *node, ready *instance) {
	t := &n.turns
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
