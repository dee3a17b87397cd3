package window

import (
	"cmp"
	"math"
	"time"
)

// A round's sample has at least minCalls, and minShare of the running calls. It is open for at least minSpan. The
// calls that a leap lets begin are enough, so that round takes only as long as they do.
const minCalls, minShare, minSpan = 4, 0.6, 25 * time.Millisecond

// overdue is how many times the mean a call must have run before a round ends without it. It has then waited for another.
const overdue = 1.25

// round measures calls under one limit. Its sample is the first calls to begin, and not the first
// to end, which would be the short ones. Times are in seconds, and count from start.
type round struct {
	start time.Time
	// sealed means that the sample is complete. joined is when its last call began, and peak the most that ran until then.
	sealed bool
	joined float64
	peak   int
	// began holds when each of the sample's running calls began, and took how long each finished one ran.
	began, took moments
	// held sums up the time between Begin and End of the finished ones. It includes waiting on a node, and storing.
	held     float64
	shortest float64
	timeouts int
	// failures counts the sample's calls that have failed. They leave it.
	failures int
	// succeeded also counts calls outside the sample, and cpu is their CPU time.
	succeeded int
	cpu       float64
}

// moments holds the count, the sum and the sum of squares of some values.
type moments struct{ n, sum, squares float64 }

func (m *moments) add(weight, x float64) {
	m.n += weight
	m.sum += weight * x
	m.squares += weight * x * x
}

// result is what a round has measured.
type result struct {
	peak float64
	// calls is the size of the sample, and failures how many further ones have failed.
	calls, failures float64
	// mean is the duration of a call, and margin twice its standard error.
	mean, margin  float64
	shortest, cpu float64
	// throughput is in successful calls per second.
	throughput   float64
	mostTimedOut bool
}

func (r result) high() float64 { return r.mean + r.margin }
func (r result) low() float64  { return max(r.mean-r.margin, r.shortest) }

func (r result) failureShare() float64 { return r.failures / (r.calls + r.failures) }

// join reports whether a call that begins is part of the sample.
func (r *round) join(now time.Time, running int) bool {
	if r.sealed {
		return false
	}
	if r.start.IsZero() {
		r.start = now
	}
	r.joined = now.Sub(r.start).Seconds()
	r.peak = max(r.peak, running)
	r.began.add(1, r.joined)
	return true
}

func (r *round) end(now time.Time, running int, sampled bool, began time.Time, c Call) {
	if r.start.IsZero() {
		return
	}
	if c.Outcome == Succeeded {
		r.succeeded++
		r.cpu += c.CPU.Seconds()
	}
	if sampled {
		r.began.add(-1, began.Sub(r.start).Seconds())
	}
	if sampled && c.Outcome == Failed {
		r.failures++
	}
	if sampled && c.timed() {
		t := max(c.Ran, time.Microsecond).Seconds()
		r.took.add(1, t)
		r.held += max(now.Sub(began).Seconds(), t)
		r.shortest = min(cmp.Or(r.shortest, t), t)
		if c.Outcome == TimedOut {
			r.timeouts++
		}
	}
	calls := int(r.began.n + r.took.n)
	r.sealed = calls >= minCalls && (r.sealed || c.timed() && float64(calls) >= minShare*float64(running) && now.Sub(r.start) >= minSpan)
}

// result returns false until most of the sample's work is done. A few long calls count with their age so far.
func (r *round) result(now time.Time) (result, bool) {
	if !r.sealed || r.took.n == 0 {
		return result{}, false
	}
	t := now.Sub(r.start).Seconds()
	ages := r.began.n*t - r.began.sum
	if r.began.n > 0 && (ages > r.held || t-r.joined < overdue*r.held/r.took.n) {
		return result{}, false
	}
	ran := r.took.sum / r.held // the part of its age for which a call has run
	n := r.took.n + r.began.n
	mean := (r.took.sum + ran*ages) / n
	squares := r.took.squares + ran*ran*(r.began.n*t*t-2*t*r.began.sum+r.began.squares)
	throughput := float64(r.succeeded) / t
	if r.began.n == 0 && mean <= overdue*r.shortest { // none has waited, so Little's law also covers the calls that still run
		throughput = max(throughput, float64(r.peak)/mean)
	}
	return result{
		peak: float64(r.peak), calls: n, failures: float64(r.failures),
		mean: mean, margin: 2 * math.Sqrt(max(squares/n-mean*mean, 0)/(n-1)), shortest: r.shortest,
		cpu: r.cpu / float64(max(r.succeeded, 1)), throughput: throughput, mostTimedOut: float64(2*r.timeouts) > r.took.n,
	}, true
}
