package window

import "math"

// A measurement under load cannot give the duration without a crowd, because another queue may keep a line in the same
// pool. Each window would then aim at a multiple of the other's aim, in turn. So a window tests its base from both sides.
const (
	// tolerance is how many times as long as the base calls may take. It must exceed 1 to keep a pool busy.
	// guessTolerance applies once the base has been raised.
	tolerance, guessTolerance = 1.5, 1.25
	// drain is the part of the base at which a window aims to test it. If calls get that quick, the base was too high.
	drain, guessDrain = 0.9, 0.7
	// alike is by how much two rounds may differ, beyond their margins, and still have measured the same.
	alike = 1.05
)

// baseline estimates the duration of a call without a crowd.
type baseline struct {
	// seconds is 0 while unknown. It errs on the long side.
	seconds float64
	// guessed means that it has been raised. drained is its value at the last drain.
	guessed bool
	drained float64
	// slow is the round that made the window shrink, until a later one has shown whether that helps.
	slow result
}

// verdict names the cause of slow or failed calls.
type verdict int

const (
	undecided verdict = iota
	// crowded means that there were too many calls, and inputs that fewer fared no better.
	crowded
	inputs
)

// observe learns from a round, which has followed last.
func (b *baseline) observe(r, last result, atFloor bool) verdict {
	v := undecided
	// Changed inputs take as long in every round. If the time moves, another queue may be moving it.
	same := r.low() <= alike*last.high() && last.low() <= alike*r.high()
	if r.peak <= 0.75*b.slow.peak {
		if r.low() <= b.slow.mean*math.Sqrt(r.peak/b.slow.peak) {
			v = crowded
		} else if same {
			v = inputs
		}
	}
	switch {
	case b.seconds == 0 || r.high() < b.seconds:
		b.seconds = r.high()
	case v == inputs || atFloor && same:
		b.guessed = b.guessed || r.low() > steady*b.seconds
		b.seconds = max(b.seconds, min(r.high(), last.high()))
	}
	if v != undecided {
		b.slow = result{}
	}
	return v
}

// tolerated returns how long calls may take.
func (b *baseline) tolerated() float64 {
	if b.guessed {
		return guessTolerance * b.seconds
	}
	return tolerance * b.seconds
}

// shrink returns the factor for a window whose calls take 1/gain times as long as they may. It is no less than least.
// It drains the pool, unless an earlier drain has confirmed the base.
func (b *baseline) shrink(gain, least float64) float64 {
	switch {
	case b.guessed:
		gain *= guessDrain / guessTolerance
	case b.drained == 0 || steady*b.seconds < b.drained:
		gain *= drain / tolerance
		if gain >= least {
			b.drained = b.seconds
		}
	}
	return max(gain, least)
}
