package window

import (
	"cmp"
	"math"
	"time"
)

// slack is added to the time that calls may take. Shorter delays are the nodes' own, and say nothing about a dependency.
const slack = 10 * time.Millisecond

// A round's sample has at least minCalls, and minShare of the running calls. It is open for at least minSpan. The
// calls that a leap lets begin are enough, so that round takes only as long as they do.
const minCalls, minShare, minSpan = 4, 0.35, 25 * time.Millisecond

// firstCalls replaces minCalls in the first round, with which all later ones are compared.
const firstCalls = 5

// If calls differ in length, a sample has manyCalls, or half as many after maxSpan.
const manyCalls, maxSpan = 20, 2 * time.Second

// overdue is how many times the mean a call must have run before a round ends without it. It has then waited for another.
const overdue = 1.25

// round measures calls under one limit. Its sample is the first calls to begin, and not the first
// to end, which would be the short ones. Times are in seconds, and count from start.
type round struct {
	start time.Time
	// varied means that calls have differed in length, in this round or an earlier one.
	varied bool
	// later is set in all rounds but the first.
	later bool
	// sealed means that the sample is complete. joined is when its last call began, and peak the most that ran until then.
	sealed bool
	joined float64
	peak   int
	// began holds when each of the sample's running calls began, and took how long each finished one ran.
	began, took moments
	// held sums up the time between Begin and End of the finished ones. It includes waiting on a node, and storing.
	held              float64
	shortest, longest float64
	timeouts          int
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
	// calls is the size of the sample, and failures how many calls have failed or timed out.
	calls, failures float64
	// mean, shortest and longest are durations of calls, and cpu is their mean CPU time. margin is twice the mean's standard error.
	mean, margin, shortest, longest, cpu float64
	// throughput is in successful calls per second.
	throughput float64
	// settled is how long calls will take at this size by Little's law. It exceeds the mean while a pool's line is still growing.
	settled      float64
	mostTimedOut bool
	// others is the neighbors' slowdown.
	others float64
	// shared means that a neighbor's calls are slowed too, and suspect that one may be keeping these calls waiting.
	shared, suspect bool
	// company means that a neighbor may be growing too.
	company bool
}

func (r result) high() float64   { return r.mean + r.margin }
func (r result) likely() float64 { return r.mean + r.margin/2 }
func (r result) low() float64    { return max(r.mean-r.margin, r.shortest) }

func (r result) failureShare() float64 { return r.failures / (r.calls + r.failures) }

// computing returns how long a call may have waited for a CPU. The nodes limit that.
func (r result) computing(l Load) float64 { return r.peak * r.cpu / float64(max(l.CPUs, 1)) }

// excess returns the duration that neither chance nor the nodes can explain.
func (r result) excess(l Load) float64 { return r.low() - r.computing(l) - slack.Seconds() }

// same reports whether two rounds may have measured the same duration.
func (r result) same(other result) bool {
	return r.low() <= steady*other.high() && other.low() <= steady*r.high()
}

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
		r.longest = max(r.longest, t)
		if c.Outcome == TimedOut {
			r.timeouts++
		}
	}
	calls := int(r.began.n + r.took.n)
	span := now.Sub(r.start)
	least := minCalls
	if !r.later {
		least = firstCalls
	}
	r.varied = r.varied || r.longest > 3*r.shortest
	if r.varied {
		least = manyCalls
		if span > maxSpan {
			least /= 2
		}
	}
	complete := c.timed() && float64(calls) >= minShare*float64(running) && span >= minSpan
	if r.sealed {
		r.sealed = calls >= minCalls // failed calls leave the sample
	} else {
		r.sealed = complete && calls >= least
	}
}

// result returns false until most of the sample's work is done. A few long calls count with their age so far, once
// they have outlasted the previous round's longest.
func (r *round) result(now time.Time, longest float64) (result, bool) {
	if !r.sealed || r.took.n == 0 {
		return result{}, false
	}
	t := now.Sub(r.start).Seconds()
	if small := r.took.n < 2*manyCalls; small && r.varied && r.began.n > r.took.n/10 { // leaving out so many would make the calls seem quick
		longest = max(longest, 3*r.longest)
	}
	if !r.later && r.began.n > r.took.n/10 { // nothing is known yet about the longest calls
		longest = 2 * r.longest
	}
	ages := r.began.n*t - r.began.sum
	if r.began.n > 0 && (ages > overdue*r.held || t-r.joined < overdue*max(r.held/r.took.n, longest)) {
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
	variance := max(squares/n-mean*mean, 0)/(n-1) + mean*mean/(4*n*n) // a few calls may be alike by chance
	return result{
		peak: float64(r.peak), calls: n - float64(r.timeouts), failures: float64(r.failures + r.timeouts),
		mean: mean, margin: 2 * math.Sqrt(variance), shortest: r.shortest, longest: max(r.longest, mean),
		cpu: r.cpu / float64(max(r.succeeded, 1)), throughput: throughput, mostTimedOut: float64(2*r.timeouts) > r.took.n,
		settled: ran * float64(r.peak) / throughput,
	}, true
}

// atLeast returns the least that the mean of a complete sample can turn out to be, or 0.
func (r *round) atLeast(now time.Time) float64 {
	if !r.sealed || r.took.n == 0 {
		return 0
	}
	ages := r.began.n*now.Sub(r.start).Seconds() - r.began.sum
	return (r.took.sum + r.took.sum/r.held*ages) / (r.took.n + r.began.n)
}
