package window

import (
	"math"
	"time"
)

// moments holds the count, the sum and the sum of squares of some values.
type moments struct{ n, sum, squares float64 }

func (m *moments) add(weight, x float64) {
	m.n += weight
	m.sum += weight * x
	m.squares += weight * x * x
}

func (m moments) mean() float64     { return m.sum / m.n }
func (m moments) variance() float64 { return max(m.squares/m.n-m.mean()*m.mean(), 0) }

// long returns a mean that weights each value by itself. Of durations, that is what the calls take which hold most places.
func (m moments) long() float64 { return m.squares / m.sum }

// spread returns the variance as a part of the squared mean.
func (m moments) spread() float64 { return m.variance() / (m.mean() * m.mean()) }

// tally sums up some calls: the seconds that those took which did not fail, and how many others failed.
type tally struct {
	moments
	failures float64
}

// remembered is how many calls a tally keeps when later ones are added, so that it follows slow changes.
const remembered = 40

// duration returns the mean, or 0 if there were no calls.
func (t tally) duration() time.Duration {
	if t.n == 0 {
		return 0
	}
	return time.Duration(t.mean() * float64(time.Second))
}

func (t tally) plus(later tally) tally {
	keep := min(remembered/t.n, 1)
	later.n += keep * t.n
	later.sum += keep * t.sum
	later.squares += keep * t.squares
	later.failures += keep * t.failures
	return later
}

// ratio is a measured quotient, and the standard error of its logarithm.
type ratio struct{ value, noise float64 }

// atLeast and atMost return the ratio's bounds at so many standard errors.
func (r ratio) atLeast(errors float64) float64 { return r.value * math.Exp(-errors*r.noise) }
func (r ratio) atMost(errors float64) float64  { return r.value * math.Exp(errors*r.noise) }

// crowding says how much worse some calls have fared than others. A full pool either makes calls wait, or refuses them.
type crowding struct {
	// slower is how many times as long they took, and refused how many times as many attempts they needed.
	slower, refused ratio
}

// compare compares calls with a base. excused is how many seconds longer they may take for other reasons than a pool.
func compare(calls, base tally, excused float64) crowding {
	// A few calls may be alike by chance, so each side assumes at least the variance that the other has shown.
	noise := func(t tally, variance float64) float64 { return variance/(t.n*t.mean()*t.mean()) + 1/(4*t.n*t.n) }
	ofCalls := noise(calls, max(calls.variance(), base.variance()))
	ofBase := noise(base, max(base.variance(), min(calls.spread(), 1)*base.mean()*base.mean()))
	took := max(calls.mean()-excused, min(calls.mean(), base.mean()))

	attempts, baseAttempts := calls.n+calls.failures, base.n+base.failures
	odds := func(t tally) float64 { return min((calls.failures+base.failures)/(calls.n+base.n), t.failures/t.n+1) }
	return crowding{
		slower:  ratio{took / base.mean(), math.Sqrt(ofCalls + ofBase)},
		refused: ratio{attempts / calls.n / (baseAttempts / base.n), math.Sqrt(odds(calls)/attempts + odds(base)/baseAttempts)},
	}
}

// atLeast returns how many calls there were for each place in the pool, or 1.
func (c crowding) atLeast(errors float64) float64 {
	return max(c.slower.atLeast(errors), 1) * max(c.refused.atLeast(errors), 1)
}
