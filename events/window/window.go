package window

import (
	"cmp"
	"math"
	"time"
)

const (
	// slack is added to the time that calls may take. Shorter delays are the nodes' own, and say nothing about a dependency.
	slack = 10 * time.Millisecond
	// leap is the growth while more calls have been no slower: in each round, or within leapTime if
	// that is shorter. It also applies before the first result. Both match the ramp of a node.
	leap, leapTime = 5, 6 * time.Second
	// After a crowd has done harm, the limit grows by at most waryGain for waryRounds.
	waryGain, waryRounds = 1.3, 8
	// steady is how much slower counts as no slower.
	steady = 1.1
	// patience is how long a full window waits for a call to end before it grows anyway.
	patience = 30 * time.Second
	// forgetAfter is the pause after which the next backlog begins anew, because its inputs may differ.
	forgetAfter = time.Minute
	// recheck is how often a full window is asked again.
	recheck = 250 * time.Millisecond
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
	// Failed is any failure but a timeout.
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
	base  baseline
	// wary counts the rounds that remain of waryRounds.
	wary int
	// round measures the current limit, and rounds numbers it. last is the previous round's result.
	round  round
	rounds uint64
	last   result
	// latest is how long the latest success took. A crowd slows the calls that succeed, but an input that hangs does not.
	latest time.Duration
	// timedOut is set once a call has timed out in a crowd.
	timedOut bool
	// progress is when a call last ended or, in an empty window, began.
	progress time.Time
	hang     hang
	refusals refusals
}

// Limit returns how many calls may run now. It may rise with time alone, so ask again after Recheck while it holds calls back.
func (w *Window) Limit(now time.Time, l Load) int {
	if l.Running == 0 && now.Sub(w.progress) > forgetAfter {
		*w = Window{rounds: w.rounds + 1}
	}
	if w.hang.outage(now, l) {
		w.hang.lent = 0
		return max(l.CPUs, 1)
	}
	limit := w.places(now, w.own(now, l)) - w.refusals.resting(now, l.Running)
	if !w.slowed(l) {
		w.hang.grow(now, l, limit, seconds(w.base.seconds))
	}
	return limit + w.hang.lent
}

// own returns the load of the window's own places: without the lent ones, and with those that failed calls keep.
func (w *Window) own(now time.Time, l Load) Load {
	l.Running = max(l.Running-w.hang.lent, min(l.Running, 1)) + w.refusals.resting(now, l.Running)
	return l
}

// slowed reports whether calls are so slow that one which waits for another times out.
func (w *Window) slowed(l Load) bool { return w.latest > l.Timeout/2 }

// places returns the number of the window's own places.
func (w *Window) places(now time.Time, l Load) int {
	quiet := now.Sub(w.progress)
	floor := max(l.CPUs, 1)
	wait := max(patience, seconds(4*w.base.seconds))
	stalled := quiet > wait && w.hang.timeouts(now, l) < 1 && l.Timeout > wait
	switch {
	case w.limit == 0 && l.Running == 0:
		return floor
	case w.limit == 0 && stalled: // calls that wait for minutes must not wait for each other
		return math.MaxInt32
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

// Recheck returns when a limit that holds calls back may have risen.
func (w *Window) Recheck(now time.Time, l Load) time.Duration {
	d := min(recheck, l.Timeout/doublings)
	if rests := w.refusals.rests; len(rests) > 0 {
		d = min(d, rests[0].Sub(now))
	}
	return max(d, time.Millisecond)
}

// Hanging returns for how long calls have ended only by timing out, or 0 if that is less than their timeout.
func (w *Window) Hanging(now time.Time, l Load) time.Duration {
	if l.Running == 0 || !w.hang.seen || w.hang.timeouts(now, l) < 1 {
		return 0
	}
	return now.Sub(w.hang.since)
}

// Base returns how long a call takes without a crowd, and how long the latest ones took. Both are 0 while unknown.
func (w *Window) Base() (base, latest time.Duration) {
	return seconds(w.base.seconds), seconds(w.last.mean)
}

// Begin records that a call begins. l does not count it yet.
func (w *Window) Begin(now time.Time, l Load) Ticket {
	if l.Running == 0 {
		w.progress = now
	}
	if w.hang.since.IsZero() {
		w.hang.since = now
	}
	if !w.round.join(now, w.own(now, l).Running+1) {
		return Ticket{began: now}
	}
	return Ticket{round: w.rounds + 1, began: now}
}

// End records that a call has ended. l still counts it.
func (w *Window) End(now time.Time, l Load, t Ticket, c Call) {
	if c.Outcome == Succeeded {
		w.latest = c.Ran
	}
	if w.slowed(l) { // the calls did not hang, so their places are the window's own
		w.limit += float64(min(w.hang.lent, l.Running))
		w.hang = hang{}
	}
	own := w.own(now, l)
	if c.Outcome != Returned {
		w.progress = now
		w.hang.end(l, c.Outcome == TimedOut)
	}
	if c.Outcome == TimedOut && !w.slowed(l) {
		c.Outcome = Failed
	}
	if until := t.began.Add(min(cmp.Or(seconds(w.base.seconds), w.latest, firstRest), longestRest)); c.Outcome == Failed && until.After(now) {
		w.refusals.rests = append(w.refusals.rests, until)
	}
	w.timedOut = w.timedOut || c.Outcome == TimedOut
	if w.limit == 0 && c.timed() { // the first round takes about another call's time
		w.limit = float64(max(own.Running, ramp(l, 2*c.Ran)))
	}
	w.round.end(now, own.Running, t.round == w.rounds+1, t.began, c)
	w.advance(now, own)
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
	atFloor := r.peak <= float64(l.CPUs)
	if r.mostTimedOut {
		w.base.slow = result{}
		if atFloor { // no crowd has caused that
			w.latest = 0
		}
		return r.peak / 2
	}
	w.wary = max(w.wary-1, 0)
	before := w.base.slow.peak
	least := 0.5 // until shrinking has been seen to help
	switch w.base.observe(r, w.last, atFloor) {
	case inputs:
		w.wary = 0
		return before
	case crowded:
		w.wary = waryRounds
		least = 0
	case undecided:
	}
	switch limit, v := w.refusals.observe(r, atFloor); v {
	case inputs:
		w.wary = 0
		return limit
	case crowded:
		w.wary = waryRounds
		return limit
	case undecided:
	}
	// Calls may wait that long for CPUs. Their nodes limit it, and repeat those that time out for it.
	computing := r.peak * r.cpu / float64(max(l.CPUs, 1))
	safe := min((w.base.seconds+l.Timeout.Seconds())/2+computing, l.Timeout.Seconds())
	gain := min(w.base.tolerated()+computing+slack.Seconds(), safe) / r.low()
	grown := r.peak > steady*w.last.peak
	if gain < 1 {
		if w.base.slow.peak == 0 && !grown { // the first calls of a larger crowd did not wait for all of it
			w.base.slow = r
		}
		if w.base.guessed {
			w.wary = waryRounds
		}
		return math.Ceil(min(w.limit, r.peak) * w.base.shrink(gain, least))
	}
	w.base.slow = result{}
	switch {
	case w.wary > 0:
		gain = min(gain, waryGain)
	case grown && r.mean <= steady*w.base.seconds+computing+slack.Seconds():
		gain = math.Pow(leap, max(r.mean/leapTime.Seconds(), 1))
	default:
		gain = min(gain, tolerance)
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
