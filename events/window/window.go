package window

import (
	"math"
	"time"
)

const (
	// tolerance is how many times as long as without a crowd calls may take. It must exceed 1 to keep a pool busy.
	tolerance = 1.5
	// slack is added to that. Shorter delays are the nodes' own, and say nothing about a dependency.
	slack = 10 * time.Millisecond
	// leap is the growth while more calls have been no slower: in each round, or within leapTime if
	// that is shorter. It also applies before the first result. Both match the ramp of a node.
	leap, leapTime = 5, 6 * time.Second
	// steady is how much slower counts as no slower.
	steady = 1.1
	// patience is how long a full window waits for a call to end before it grows anyway.
	patience = 30 * time.Second
	// forgetAfter is the pause after which the next backlog begins anew, because its inputs may differ.
	forgetAfter = time.Minute
)

// Load describes a queue's calls at one moment.
type Load struct {
	// Running counts those that have begun and not ended.
	Running int
	// CPUs counts the CPUs that may run them. The window has at least one call for each.
	CPUs int
	// Timeout is the longest that one may run.
	Timeout time.Duration
}

// Outcome says how a call has ended.
type Outcome int

const (
	// Returned means that it has not begun, or that nobody knows.
	Returned Outcome = iota
	// Failed is any failure but a timeout. A call that fails early says nothing about a crowd.
	Failed
	// Succeeded means that the call has done its work.
	Succeeded
	// TimedOut means that it was stopped.
	TimedOut
)

// Call describes a call that has ended.
type Call struct {
	Outcome Outcome
	// Ran is how long its handler ran, and CPU how much CPU time that used, or 0 if it is unknown.
	Ran, CPU time.Duration
}

// timed reports whether Ran shows how crowded the call was.
func (c Call) timed() bool { return c.Outcome == Succeeded || c.Outcome == TimedOut }

// Ticket identifies a call between Begin and End. The zero value is for a call that began elsewhere.
type Ticket struct {
	round uint64 // 0 unless the call is in a round's sample
	began time.Time
}

// Window limits one queue. The zero value has seen no calls. It is not safe for concurrent use.
type Window struct {
	// limit is 0 until a call has finished.
	limit float64
	// base is the duration of a call without a crowd, in seconds, or 0. It errs on the long side.
	base float64
	// round measures the current limit, and rounds numbers it. last is the previous round's result.
	round  round
	rounds uint64
	last   result
	// slow is the round that made the window shrink, until a later one has shown whether that helps.
	slow result
	// timedOut is set once a call has timed out.
	timedOut bool
	// progress is when a call last ended or, in an empty window, began.
	progress time.Time
}

// Limit returns how many calls may run now. It may rise with time alone, so ask again each second while it holds calls back.
func (w *Window) Limit(now time.Time, l Load) int {
	quiet := now.Sub(w.progress)
	floor := max(l.CPUs, 1)
	wait := max(patience, seconds(4*w.base))
	stalled := quiet > wait && l.Timeout > wait // calls that are about to time out need no company
	switch {
	case l.Running == 0 && quiet > forgetAfter:
		*w = Window{rounds: w.rounds + 1}
		return floor
	case w.limit == 0 && l.Running == 0:
		return floor
	case w.limit == 0 && stalled: // calls that wait for minutes must not wait for each other
		return math.MaxInt
	case w.limit == 0:
		return ramp(l, quiet)
	case l.Running >= int(w.limit) && stalled: // they differ from the earlier ones
		w.limit = leap * float64(l.Running)
		w.progress = now
	}
	w.advance(now, l)
	return max(int(w.limit), floor)
}

// ramp returns how many calls may run after so long without a measurement.
func ramp(l Load, d time.Duration) int {
	return int(math.Round(float64(max(l.CPUs, 1)) * min(1+(leap-1)*d.Seconds()/leapTime.Seconds(), leap)))
}

// Base returns how long a call takes without a crowd, and how long the latest ones took. Both are 0 while unknown.
func (w *Window) Base() (base, latest time.Duration) { return seconds(w.base), seconds(w.last.mean) }

// Begin records that a call begins. l does not count it yet.
func (w *Window) Begin(now time.Time, l Load) Ticket {
	if l.Running == 0 {
		w.progress = now
	}
	if !w.round.join(now, l.Running+1) {
		return Ticket{}
	}
	return Ticket{round: w.rounds + 1, began: now}
}

// End records that a call has ended. l still counts it.
func (w *Window) End(now time.Time, l Load, t Ticket, c Call) {
	if c.Outcome != Returned {
		w.progress = now
	}
	w.timedOut = w.timedOut || c.Outcome == TimedOut
	if w.limit == 0 && c.timed() { // the first round takes about another call's time
		w.limit = float64(max(l.Running, ramp(l, 2*c.Ran)))
	}
	w.round.end(now, l.Running, t.round == w.rounds+1, t.began, c)
	w.advance(now, l)
}

// advance sets the next limit if the round is over.
func (w *Window) advance(now time.Time, l Load) {
	r, over := w.round.result(now)
	if !over {
		return
	}
	w.limit = max(w.next(r, l), float64(l.CPUs), 1)
	w.last = r
	w.round = round{}
	w.rounds++
}

// next returns the limit after a round.
func (w *Window) next(r result, l Load) float64 {
	if r.mostTimedOut {
		w.slow = result{}
		return r.peak / 2
	}
	if w.base == 0 || r.high() < w.base || r.peak <= float64(l.CPUs) {
		w.base = r.high()
	}
	least := 0.5 // until shrinking has been seen to help
	if slow := w.slow; r.peak <= 0.75*slow.peak {
		w.slow = result{}
		if r.low() > slow.mean*math.Sqrt(r.peak/slow.peak) { // fewer calls were hardly quicker, so the inputs have changed
			w.base = r.high()
			return slow.peak
		}
		least = 0
	}
	// Calls may wait that long for CPUs. Their nodes limit it, and repeat those that time out for it.
	computing := r.peak * r.cpu / float64(max(l.CPUs, 1))
	safe := min((w.base+l.Timeout.Seconds())/2+computing, l.Timeout.Seconds())
	gain := min(tolerance*w.base+computing+slack.Seconds(), safe) / r.low()
	grown := r.peak > steady*w.last.peak
	if gain < 1 {
		if w.slow.peak == 0 && !grown { // the first calls of a larger crowd did not wait for all of it
			w.slow = r
		}
		return math.Ceil(min(w.limit, r.peak) * max(gain, least))
	}
	w.slow = result{}
	gain = min(gain, tolerance)
	if grown && r.mean <= steady*w.base+computing+slack.Seconds() {
		gain = math.Pow(leap, max(r.mean/leapTime.Seconds(), 1))
	}
	// Even if no more calls finish than now, none may time out. But one that needs over half of its timeout
	// cannot wait for another, so no step would be small enough.
	most := r.throughput * safe
	if r.shortest > l.Timeout.Seconds()/2 && !w.timedOut {
		most = math.Inf(1)
	}
	return max(w.limit, math.Floor(min(r.peak*gain+0.5, most, math.MaxInt32)))
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }
