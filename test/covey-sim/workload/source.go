package workload

import "math/rand/v2"

// source is an arrival process for one or more functions. Each iteration works on its
// own copy. Times are in seconds.
type source struct {
	rate float64
	// first, if set, fixes the first arrival.
	first float64
	// period is a timer's period, or zero.
	period float64
	// levels are rate multipliers. Each lasts an exponentially distributed time whose
	// mean is in stays. Without levels the source is a Poisson process.
	levels, stays []float64
	// swings means that the diurnal cycle applies.
	swings bool
	// pick chooses the function.
	pick picker

	level   int
	until   float64
	started bool
}

// next returns the first arrival after t. A result at or after end means that there is
// none.
func (s *source) next(t, end float64, r *rand.Rand) float64 {
	switch {
	case s.first > 0 && !s.started:
		s.started = true
		return s.first
	case s.period > 0:
		return t + s.period
	case s.rate == 0:
		return end
	case len(s.levels) == 0:
		return t + r.ExpFloat64()/s.rate
	}
	return s.nextModulated(t, end, r)
}

// nextModulated advances a Markov-modulated Poisson process. The process is memoryless,
// so an arrival drawn past a level change is simply redrawn. end limits the level
// changes simulated for a rarely called function.
func (s *source) nextModulated(t, end float64, r *rand.Rand) float64 {
	if !s.started {
		s.started = true
		s.level = s.stationary(r)
		s.until = r.ExpFloat64() * s.stays[s.level]
	}
	for t < end {
		if rate := s.rate * s.levels[s.level]; rate > 0 {
			if at := t + r.ExpFloat64()/rate; at <= s.until {
				return at
			}
		}
		t = s.until
		// Move to one of the other levels with equal probability.
		s.level = (s.level + 1 + r.IntN(len(s.levels)-1)) % len(s.levels)
		s.until = t + r.ExpFloat64()*s.stays[s.level]
	}
	return end
}

// stationary draws the initial level from the stationary distribution.
func (s *source) stationary(r *rand.Rand) int {
	var all float64
	for _, stay := range s.stays {
		all += stay
	}
	x := r.Float64() * all
	for i, stay := range s.stays {
		x -= stay
		if x < 0 {
			return i
		}
	}
	return len(s.stays) - 1
}

// picker chooses among weighted functions in constant time (Walker's alias method).
type picker struct {
	first int
	slots []slot
}

// slot holds a function, its alias, and the probability of picking the function.
type slot struct {
	part            float64
	function, alias int32
}

// one returns a picker that always picks the same function.
func one(function int) picker { return picker{first: function} }

// newPicker returns a picker for the given weights. At least one must be positive.
func newPicker(functions []int, weights []float64) picker {
	if len(functions) == 1 {
		return one(functions[0])
	}
	n := len(functions)
	var all float64
	for _, w := range weights {
		all += w
	}
	slots := make([]slot, n)
	var small, large []int
	for i, f := range functions {
		slots[i] = slot{part: weights[i] / all * float64(n), function: int32(f), alias: int32(f)}
		if slots[i].part < 1 {
			small = append(small, i)
		} else {
			large = append(large, i)
		}
	}
	for len(small) > 0 && len(large) > 0 {
		s := small[len(small)-1]
		l := large[len(large)-1]
		small = small[:len(small)-1]
		slots[s].alias = slots[l].function
		slots[l].part -= 1 - slots[s].part
		if slots[l].part < 1 {
			large = large[:len(large)-1]
			small = append(small, l)
		}
	}
	return picker{slots: slots}
}

func (p *picker) pick(r *rand.Rand) int {
	if len(p.slots) == 0 {
		return p.first
	}
	x := r.Float64() * float64(len(p.slots))
	i := int(x)
	if s := &p.slots[i]; x-float64(i) < s.part {
		return int(s.function)
	}
	return int(p.slots[i].alias)
}
