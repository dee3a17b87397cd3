package window

import (
	"cmp"
	"time"
)

// slack is added to the time that calls may take. Shorter delays are the nodes' own, and say nothing about a dependency.
const slack = 10 * time.Millisecond

const (
	// A sample has at least minCalls, and minShare of the running calls up to enoughCalls. It is open for at least minSpan.
	// The calls that a leap lets begin are enough, so that round takes only as long as they do.
	minCalls, minShare, enoughCalls = 5, 0.35, 64
	minSpan                         = 25 * time.Millisecond
	// A round may end while calls of its sample run, if they are expected to add no more than this part to its work.
	negligible = 0.2
)

// sampleSize returns how many calls with this spread give their mean with a standard error of 30 %, up to three for each place.
func sampleSize(spread, places float64) float64 { return min(spread/(0.3*0.3), 3*places) }

// round measures calls under one limit. Its sample is the first calls to begin, and not the first
// to end, which would be the short ones. Times are in seconds, and count from start.
type round struct {
	start time.Time
	// wanted is the least size of the sample. longestEver is the longest call of this round and the earlier ones.
	wanted, longestEver float64
	// sealed means that the sample is complete. joined is when its last call began, and peak the most that ran until then.
	sealed bool
	joined float64
	peak   int
	// began holds when each of the sample's running calls began, and took how long each finished one ran.
	began, took moments
	// held sums up the time between Begin and End of the finished ones. It includes waiting on a node, and storing.
	held              float64
	shortest, longest float64
	// failures counts the sample's calls that have failed, which leave it. Those that time out stay in it.
	failures, timeouts float64
	// succeeded also counts calls outside the sample, and cpu is their CPU time.
	succeeded, cpu float64
}

// result is what a round has measured.
type result struct {
	tally
	peak, shortest, longest float64
	// cpu is the mean CPU time of a call, and excused the part of its duration that the nodes may have caused.
	cpu, excused float64
	// settled is how long calls will take at this size by Little's law. It exceeds the mean while a pool's line is still growing.
	settled      float64
	mostTimedOut bool
}

func (r result) against(base tally) crowding { return compare(r.tally, base, r.excused) }

// excuse returns how long each of so many calls may wait for a CPU, which the nodes limit, and the slack.
func excuse(calls, cpu float64, l Load) float64 {
	return calls*cpu/float64(max(l.CPUs, 1)) + slack.Seconds()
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
		r.longestEver = max(r.longestEver, c.Ran.Seconds())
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
	calls := r.began.n + r.took.n
	if r.sealed {
		r.sealed = calls >= minCalls // failed calls leave the sample
		return
	}
	wanted := max(minCalls, r.wanted, min(minShare*float64(running), enoughCalls))
	r.sealed = c.timed() && calls >= wanted && now.Sub(r.start) >= minSpan
}

// ages returns for how long the sample's running calls have run together at the time t.
func (r *round) ages(t float64) float64 { return r.began.n*t - r.began.sum }

// complete reports whether the round is over. Leaving out the calls that wait in a pool would make the others
// seem quick, so it waits for its whole sample, unless the work that is left is negligible.
func (r *round) complete(now time.Time) bool {
	if !r.sealed || r.took.n == 0 {
		return false
	}
	ages := r.ages(now.Sub(r.start).Seconds())
	return r.began.n == 0 || max(r.began.n*r.longestEver-ages, ages) <= negligible*r.held
}

// stalled returns for how long the round has waited for its last calls, if they take over twice as long as any before, or else 0.
// Those are inputs of another kind: a full pool would keep ending calls, each of which has waited longer than the one before.
func (r *round) stalled(now time.Time) time.Duration {
	if !r.sealed || r.took.n == 0 || r.began.n == 0 {
		return 0
	}
	waited := now.Sub(r.start) - time.Duration(r.joined*float64(time.Second))
	if waited.Seconds() <= 2*r.longestEver {
		return 0
	}
	return waited
}

// result sums up the round. Calls that still run count with their age, and at least with the mean, or as failures if they hang.
func (r *round) result(now time.Time, l Load, hanging bool) result {
	t := now.Sub(r.start).Seconds()
	ran := r.took.sum / r.held // the part of its age for which a call has run
	took := r.took
	failures := r.failures
	if hanging {
		failures += r.began.n
	} else if r.began.n > 0 {
		took.add(r.began.n, max(ran*r.ages(t)/r.began.n, r.took.mean()))
	}
	peak := float64(r.peak)
	settled := ran * peak * t / r.succeeded
	if hanging || took.mean() <= 1.17*r.shortest { // all have taken equally long, and so will the calls that still run
		settled = min(settled, took.mean())
	}
	cpu := r.cpu / max(r.succeeded, 1)
	return result{
		tally: tally{took, failures}, peak: peak, shortest: r.shortest, longest: max(r.longest, took.mean()),
		cpu: cpu, excused: excuse(peak, cpu, l), settled: settled, mostTimedOut: 2*r.timeouts > r.took.n,
	}
}
