package window

import "math"

const (
	// tolerance is how many times as long as without a crowd calls may take, and tolerableRefusals how many
	// times as many attempts they may need. Both must exceed 1 to keep a pool busy.
	tolerance, tolerableRefusals = 1.7, 1.15
	// steady is how much worse counts as no worse. slow is a sign of a crowd, and crowded a sure one.
	steady, slow, crowded = 1.1, 1.3, 1.5
	// leap is the largest growth, with which a new window begins.
	leap = 5
	// usableTimeout is the part of the timeout that a growth may bring the calls to.
	usableTimeout = 0.7
)

// search looks for the largest size at which calls are not much worse than the base. The zero value has seen no round.
type search struct {
	// base is how calls fare without a crowd. Rounds can only confirm or lower it; raising it takes a probe.
	base tally
	last result
	// slowdown is how many times as bad as the base the last round was, and spread the highest that recent rounds have had.
	slowdown, spread float64
	// gain is the latest of a series of growths that have left the calls no worse, or 0.
	gain float64
	// refused and timedOut are set once a crowd has had that effect. Until then, failures are taken for chance.
	refused, timedOut bool
	// bottleneck is the evidence that lets the window go below PlainPool: calls were refused, or even the quickest ones waited.
	bottleneck bool
}

// room returns by what factor the size may change until the calls are as bad as tolerated.
func (s *search) room(c crowding) float64 {
	room := tolerance / max(c.slower.atLeast(0.5), 1)
	// The more calls fail without a crowd, the more evidence it takes to blame one.
	if refused := c.refused.atLeast(0.5 + 2*s.base.failures/(s.base.n+s.base.failures)); s.refused && refused > 1 {
		room = min(room, tolerableRefusals/refused)
	}
	return room
}

// improved returns a base with later calls, which count unless they were worse by so many standard errors.
func improved(base, calls tally, errors float64) tally {
	if base.n == 0 {
		return calls
	}
	c := compare(calls, base, 0)
	noSlower := c.slower.atLeast(errors) <= 1
	switch {
	case c.refused.atLeast(1) > 1.02: // the calls that got through may be those that need no place in the pool
	case c.slower.atMost(2) < 1 || c.refused.atMost(2) < 1 && noSlower:
		return calls
	case noSlower:
		return base.plus(calls)
	}
	return base
}

// learn takes a round.
func (s *search) learn(r result) {
	if s.base.n == 0 {
		s.gain = leap
	}
	s.base = improved(s.base, r.tally, 1)
	s.slowdown = r.against(s.base).atLeast(1)
	s.spread = max(r.spread(), 0.8*s.spread)
	s.last = r
}

// next returns the size that follows the last round. previous is the size of the round before that.
func (s *search) next(previous float64, l Load, others news) float64 {
	r := s.last
	c := r.against(s.base)
	s.refused = s.refused || c.refused.atLeast(2) > steady
	quickestWaited := r.shortest-r.excused > slow*s.base.mean()
	if quickestWaited || s.refused && r.failures > 0 {
		s.bottleneck = true
	} else if r.peak >= PlainPool {
		s.bottleneck = false
	}
	factor := s.room(c)
	if s.noWorse(c) {
		// The pool is not full, so nothing says how large it is. Each growth squares the next.
		if s.refused {
			factor = tolerableRefusals
		}
		s.gain = min(max(s.gain*s.gain, factor), leap)
		factor = s.gain
	} else {
		s.gain = 0
	}
	if factor < 1 { // the inputs may have changed instead, so it at most halves, or takes its growth back
		return r.peak * max(factor, min(0.5, previous/r.peak))
	}
	return r.peak * max(min(factor, s.safeGrowth(l, others)), 1)
}

// cause returns what the last round says about the size.
func (s *search) cause() Cause {
	switch c := s.last.against(s.base); {
	case s.refused && c.refused.value > c.slower.value:
		return Failures
	case s.noWorse(c):
		return NoSlower
	}
	return Slower
}

// noWorse reports whether the last round was as good as the base, as far as chance lets one tell.
func (s *search) noWorse(c crowding) bool {
	return c.atLeast(1.5) < steady && c.atLeast(0) < slow
}

// safeGrowth returns by what factor the window can grow, even if no more calls finish than now.
func (s *search) safeGrowth(l Load, others news) float64 {
	r := s.last
	factor := math.Inf(1)
	if r.settled-r.excused > slow*r.mean()*(1+math.Sqrt(r.spread()/r.n)) { // the calls only seem quick, because the pool's line is still growing
		factor = tolerance * s.base.mean() / r.settled
	}
	timeout := l.Timeout.Seconds()
	if min(r.shortest, s.base.mean()) > timeout/2 && !s.timedOut { // no call can wait for another, so no step would be small enough
		return factor
	}
	long := r.long() // quick calls may need no place in the pool, so the others bear the whole wait
	// Nodes repeat the calls that time out for lack of CPUs.
	usable := usableTimeout*timeout - (r.longest - long) + r.excused
	if others.leaping { // both lines may form in one pool
		usable /= 2
	}
	return min(factor, usable/long*min(r.mean()/r.settled, 1))
}
