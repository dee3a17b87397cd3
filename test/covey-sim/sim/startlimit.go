package sim

import (
	"time"

	"github.com/covey-dev/covey/internal/fairshare"
)

// startBurst is how long a start may hold its slot, as in package executor.
const startBurst = int64(250 * time.Millisecond)

// startLimiter limits the starts that compute on a node to its CPUs, like the one in package
// executor. Functions with the fewest recent starts go first.
type startLimiter struct {
	shares  fairshare.Shares[int32]
	holding []*instance // in admission order
	waiting []*instance
}

// clock converts simulated time to a time.Time.
func clock(now int64) time.Time { return time.Unix(0, now) }

// queue adds an instance to the start queue.
func (s *Sim) queue(n *node, in *instance) {
	n.starts.waiting = append(n.starts.waiting, in)
	s.serve(n)
}

// serve admits queued starts while slots are free.
func (s *Sim) serve(n *node) {
	t := &n.starts
	for len(t.waiting) > 0 && len(t.holding) < s.cfg.CPUs {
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
		t.holding = append(t.holding, in)
		t.shares.Hold(in.p.fn, 1, clock(s.now))
		in.began = s.now
		s.begin(n, job{in: in}, int64(s.functions[in.p.fn].Cold))
		s.events.push(event{at: s.now + startBurst, kind: eventTurn, node: n.id})
	}
}

// leave releases the slot of a start that has finished computing, and those held longer than startBurst.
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
