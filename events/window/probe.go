package window

import (
	"math"
	"time"
)

// A measurement under load cannot give the duration without a crowd, because another queue may keep a line in the same pool.
// So a window that doubts that duration halves itself, and goes on halving while that makes the calls quicker. Regular
// probes begin at the same times of the clock in all windows, which drains a pool however many queues share it.
const (
	// Regular probes are a power of two of milliseconds apart, and at least probeEvery times a call's duration.
	probeEvery = 10
	// depth is the part of its size that a window keeps in a probe.
	depth = 0.45
	// A probe goes on if calls take less than this part of what seemed their shortest time, because the pool may still be full.
	stillFull = 0.72
)

// probe is the state of that experiment.
type probe struct {
	// due is when the next regular probe begins, or zero.
	due time.Time
	// rest is until when no neighbor can ask for a probe, because the last ones have not helped.
	rest time.Time
	// before is the round before the running probe, and its peak is 0 if none runs.
	before result
	// first is set while a probe checks the window's first round.
	first bool
	// vain counts the latest probes that have not helped.
	vain int
	// helped means that calls were quicker during the latest probe.
	helped bool
}

func (p *probe) running() bool { return p.before.peak > 0 }

// schedule makes sure that a regular probe follows the round r.
func (p *probe) schedule(now time.Time, r result) {
	length := max(r.mean, minSpan.Seconds())
	period := time.Duration(math.Exp2(math.Ceil(math.Log2(probeEvery*length*1000)))) * time.Millisecond
	if due := now.Truncate(period).Add(period); p.due.IsZero() || due.Before(p.due) {
		p.due = due
	}
}

func (p *probe) isDue(now time.Time) bool {
	return !p.running() && !p.due.IsZero() && !now.Before(p.due)
}

// begin starts a probe after the round r.
func (p *probe) begin(r result) {
	p.before = r
	p.due = time.Time{}
}

// abandon forgets that a probe has helped, and ends a running one. It returns the size before that, or 0.
func (p *probe) abandon() (size float64) {
	size = p.before.peak
	p.before = result{}
	p.first = false
	p.helped = false
	return size
}

// next takes a round of the running probe, and returns the next size.
func (p *probe) next(now time.Time, r result, s *search, l Load) float64 {
	known := s.tolerated
	s.tolerated = min(known, max(tolerance*r.high(), depth*known))
	if p.first && r.others < steady && !r.suspect { // this sample is larger than the first round's, which may have been quick by chance
		s.tolerated = min(tolerance*r.high(), 2*known)
		if r.shortest-s.shortest < r.mean/4 { // a call has passed without a wait
			s.tolerated = tolerance * r.high()
		}
	}
	p.first = false
	if s.tolerated < stillFull*known && r.peak > 1 {
		return r.peak * depth
	}
	before := p.before
	p.before = result{}
	p.helped = before.excess(l) > steady*r.mean
	if p.helped && before.shared {
		p.schedule(now, before)
	}
	p.vain++
	if p.helped {
		p.vain = 0
	}
	p.rest = now.Add(seconds(r.mean * float64(4*p.vain*p.vain)))
	if p.vain > 2 { // the neighbors have probed too, so they explain nothing
		r.suspect = false
	}
	if !p.helped && s.blameInputs(r, before) {
		return before.peak
	}
	s.gain = 0
	s.slow = result{}
	return max(before.peak*min(s.tolerated/before.mean, 1), r.peak)
}
