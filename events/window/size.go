package window

import (
	"cmp"
	"math"
)

const (
	// tolerance is how many times as long as without a crowd calls may take. It must exceed 1 to keep a pool busy.
	tolerance = 1.5
	// wariness replaces it once slow calls are blamed on their inputs, which may be wrong.
	wariness = 1.25
	// steady is how much slower counts as no slower.
	steady = 1.1
	// A window grows by step. Each growth that leaves the calls no slower squares the next, up to leap, with which a new window begins.
	step, leap = 1.15, 5
	// usableTimeout is the part of the timeout that a growth may bring the calls to.
	usableTimeout = 0.7
)

// search looks for the largest size at which calls take no longer than tolerated. The zero value has seen no round.
type search struct {
	// tolerated is in seconds. It errs on the long side. raised means that it has been raised since the last regular probe.
	tolerated float64
	raised    bool
	// unproven is the size of the first round, which may have been a crowd already. It is 0 once that is ruled out.
	unproven float64
	// shortest is the duration of the quickest call.
	shortest float64
	last     result
	// gain is the latest growth, or 0 after a shrink. calm is the calls' duration before the present series of growths.
	gain, calm float64
	// slow is the round that made the window shrink, until a later one has shown whether that helps.
	slow result
	// wary is set once there have been too many calls. A series of growths then begins with a step.
	wary bool
	// timedOut is set once a call has timed out in a crowd.
	timedOut bool
}

// next returns the size that follows a round, and whether its calls took longer than tolerated.
func (s *search) next(r result, l Load) (size float64, crowded bool) {
	last := s.last
	s.last = r
	if last.peak == 0 {
		s.tolerated = tolerance * r.likely() / r.others
		s.gain = max(leap/(r.others*r.others), step)
		s.calm = r.high()
		s.unproven = r.peak
	}
	if s.unproven > 0 && r.others < steady {
		s.prove(r, last, l)
	}
	s.shortest = min(cmp.Or(s.shortest, r.shortest), r.shortest)
	s.tolerated = min(s.tolerated, tolerance*max(r.likely(), last.mean)) // one round may be quick by chance
	if r.excess(l) <= s.tolerated {
		s.slow = result{}
		gain := max(s.grow(r, l), 1)
		if r.company && gain > step { // their growths add up
			gain = max(math.Sqrt(gain), step)
		}
		return r.peak * gain, false
	}
	s.gain = 0
	s.wary = true
	tried := r.peak <= 0.6*s.slow.peak || r.peak <= float64(l.CPUs)
	if slow := s.slow; tried && r.same(last) && s.blameInputs(r, slow) {
		return slow.peak, false
	}
	grown := r.peak > steady*last.peak // then the pool's line was still growing
	if !grown && (tried || s.slow.peak == 0) {
		s.slow = r
	}
	// Until shrinking has been seen to help, the window at most halves, or takes its growth back.
	least := min(0.5, last.peak/r.peak)
	return r.peak * max(s.tolerated/r.mean/step, least), true
}

// prove looks for signs that the first round was no crowd. A full pool would have let
// no call pass quickly, and would have made a much larger crowd slower.
func (s *search) prove(r, last result, l Load) {
	passed := last.peak == 0 && r.shortest < r.mean/4
	leapt := r.peak >= 3*s.unproven && r.excess(l) <= s.tolerated
	if leapt || passed {
		s.unproven = 0
	}
}

// grow returns the factor by which the window grows.
func (s *search) grow(r result, l Load) float64 {
	took := r.mean - r.computing(l) - slack.Seconds()
	noSlower := took <= steady*s.calm && r.others < 2
	if s.gain > 0 && noSlower {
		s.gain = min(s.gain*s.gain, leap)
	} else {
		s.gain = step
		s.calm = r.mean
		if !s.wary && r.others < steady {
			s.gain = tolerance
			s.calm = r.high()
		}
	}
	if r.settled-r.computing(l) > 1.3*r.likely()+slack.Seconds() { // the calls only seem quick, because the pool's line is still growing
		s.gain = step
	}
	timeout := l.Timeout.Seconds()
	if min(r.shortest, s.tolerated/tolerance) > timeout/2 && !s.timedOut { // no call can wait for another, so no step would be small enough
		return s.gain
	}
	// Even if no more calls finish than now, none may time out. Nodes repeat those that time out for lack of CPUs.
	safe := usableTimeout*timeout - (r.longest - r.mean) + r.computing(l)
	return min(s.gain, r.throughput*safe/r.peak)
}

// blameInputs tolerates slow calls if fewer of them were no quicker, and reports whether it does. The inputs have changed, or
// another queue keeps the pool full. Two queues must not outbid each other, so it tolerates little more, and only once between two probes.
func (s *search) blameInputs(fewer, more result) bool {
	stillSlow := min(fewer.mean, more.mean) > s.tolerated
	quicker := steady*fewer.mean < more.mean && fewer.peak > 2 // two calls are no crowd
	mayBeCrowd := quicker || fewer.suspect
	if s.raised || !stillSlow || mayBeCrowd {
		return false
	}
	*s = search{tolerated: wariness * fewer.high(), raised: true, last: fewer, gain: tolerance, calm: fewer.mean, timedOut: s.timedOut}
	return true
}
