package window

import (
	"cmp"
	"math"
	"time"
)

const (
	// While no call has finished, a new window grows to blindCalls for each CPU within blindTime.
	blindCalls, blindTime = 5, 6 * time.Second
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
	// CPUs counts the CPUs that may run them. The window has one call for each, unless fewer have been quicker.
	CPUs int
	// Timeout is the longest that one may run.
	Timeout time.Duration
	// Neighbors is shared by the windows whose calls may use the same pools. It may be nil.
	Neighbors *Neighbors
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
	// round measures the current limit, which was set at resized. rounds numbers it.
	round   round
	rounds  uint64
	resized time.Time
	search  search
	probe   probe
	// latest is how long the latest success took. A crowd slows the calls that succeed, but an input that hangs does not.
	latest time.Duration
	// recent is a moving average of the successes' durations.
	recent time.Duration
	// large means that more calls than CPUs ran at the latest success. Fewer cannot be what keeps a neighbor waiting.
	large bool
	// running is how many calls run.
	running int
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
	if _, wait := l.Neighbors.crowd(now, w); !w.slowed(l) && wait < l.Timeout/4 {
		w.hang.grow(now, l, limit, cmp.Or(w.usual(), w.latest))
	}
	return limit + w.hang.lent
}

// own returns the load of the window's own places: without the lent ones, and with those that failed calls keep.
func (w *Window) own(now time.Time, l Load) Load {
	l.Running = max(l.Running-w.hang.lent, min(l.Running, 1)) + w.refusals.resting(now, l.Running)
	return l
}

// usual returns how long the calls of the latest round took, or 0.
func (w *Window) usual() time.Duration { return seconds(w.search.last.mean) }

// slowed reports whether calls are so slow that one which waits for another times out.
func (w *Window) slowed(l Load) bool { return w.latest > l.Timeout/2 }

// places returns the number of the window's own places.
func (w *Window) places(now time.Time, l Load) int {
	quiet := now.Sub(w.progress)
	wait := max(patience, 4*w.usual())
	full := l.Running > 0 && l.Running >= int(w.limit)
	mayTakeLong := l.Timeout > leap*wait && w.hang.timeouts(now, l) < 1
	if full && mayTakeLong && quiet > wait && !l.Neighbors.anyLarger(w, w.limit) { // calls that take minutes must not wait for each other
		w.limit = leap * float64(l.Running)
		w.search = search{}
		w.probe = probe{}
		w.progress = now
	}
	if w.limit == 0 {
		if l.Running == 0 {
			quiet = 0
		}
		return w.ramp(now, l, quiet)
	}
	if blocked := l.Running > 0 && quiet > max(6*w.usual(), time.Second); blocked { // long calls hold the places, and no experiment can run
		if before := w.probe.abandon(); before > 0 {
			w.search = search{timedOut: w.search.timedOut} // the calls take longer than it has seen
			w.resize(now, before)
		}
	}
	w.advance(now, l)
	floor := l.CPUs
	if w.probe.running() || w.probe.helped {
		floor = min(floor, max(floor/4, 2)) // a pool may have fewer places than the cluster has CPUs
	}
	if last := w.search.last; last.peak > 0 && w.limit > tolerance*last.peak {
		sofar := result{peak: w.limit, cpu: last.cpu, mean: w.round.atLeast(now)}
		if sofar.excess(l) > tolerance*w.search.tolerated { // the round's result would come too late
			return max(int(last.peak), floor, 1)
		}
	}
	return max(int(w.limit), floor, 1)
}

// ramp returns how many calls may run after so long without a measurement. It begins slowly, because those calls may yet compute together.
func (w *Window) ramp(now time.Time, l Load, d time.Duration) int {
	if slowdown, _ := l.Neighbors.crowd(now, w); slowdown > tolerance {
		d = seconds(d.Seconds() / (slowdown * slowdown))
	}
	return int(math.Round(float64(max(l.CPUs, 1)) * min(1+(blindCalls-1)*math.Pow(d.Seconds()/blindTime.Seconds(), 2), blindCalls)))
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
	return seconds(w.search.tolerated / tolerance), w.usual()
}

// Begin records that a call begins. l does not count it yet.
func (w *Window) Begin(now time.Time, l Load) Ticket {
	if l.Running == 0 {
		w.progress = now
	}
	if w.hang.since.IsZero() {
		w.hang.since = now
	}
	w.running = l.Running + 1
	if w.recent == 0 { // its neighbors must know of it before its first result
		w.large = w.running > l.CPUs
		l.Neighbors.note(w)
	}
	running := w.own(now, l).Running + 1
	// The first calls of a larger crowd do not wait for all of it.
	early := float64(running) < 0.6*w.limit && now.Sub(w.resized) < w.usual()/4
	if early || !w.round.join(now, running) {
		return Ticket{began: now}
	}
	return Ticket{round: w.rounds + 1, began: now}
}

// End records that a call has ended. l still counts it.
func (w *Window) End(now time.Time, l Load, t Ticket, c Call) {
	w.running = l.Running - 1
	if c.Outcome == Succeeded {
		w.latest = c.Ran
		w.recent = (7*cmp.Or(w.recent, c.Ran) + c.Ran) / 8
		w.large = l.Running > l.CPUs
		l.Neighbors.note(w)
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
	if until := t.began.Add(min(cmp.Or(w.usual(), w.latest, firstRest), longestRest)); c.Outcome == Failed && until.After(now) {
		w.refusals.rests = append(w.refusals.rests, until)
	}
	w.search.timedOut = w.search.timedOut || c.Outcome == TimedOut
	if w.limit == 0 && c.timed() { // the first round takes about another call's time
		w.limit = float64(max(own.Running, w.ramp(now, l, 2*c.Ran)))
	}
	w.round.end(now, own.Running, t.round == w.rounds+1, t.began, c)
	w.advance(now, own)
}

// advance sets the next limit if the round is over, or a probe is due.
func (w *Window) advance(now time.Time, l Load) {
	if r, over := w.round.result(now, w.search.last.longest); over {
		w.resize(now, w.next(now, r, l))
	}
	if last := w.search.last; w.probe.isDue(now) && last.peak > 0 {
		w.probe.begin(last)
		w.search.raised = false
		w.resize(now, min(w.limit, last.peak)*depth)
	}
}

// resize begins a round.
func (w *Window) resize(now time.Time, limit float64) {
	w.resized = now
	w.limit = min(max(math.Round(limit), 1), math.MaxInt32)
	w.round = round{varied: w.round.varied, later: true}
	w.rounds++
}

// next returns the limit after a round.
func (w *Window) next(now time.Time, r result, l Load) float64 {
	if r.mostTimedOut {
		if r.peak <= float64(l.CPUs) { // no crowd has caused that
			w.latest = 0
		}
		return r.peak / 2
	}
	r.others, _ = l.Neighbors.crowd(now, w)
	r.shared = l.Neighbors.anySlowed(w)
	r.company = l.Neighbors.anyLarge(w)
	r.suspect = l.Neighbors.anyLarger(w, r.peak)
	if w.probe.running() {
		return w.probe.next(now, r, &w.search, l)
	}
	if size, crowded := w.refusals.observe(r, r.peak <= float64(l.CPUs)); size > 0 {
		if crowded {
			w.search.gain = 0
			w.search.wary = true
		}
		return size
	}
	size, crowded := w.search.next(r, l)
	if crowded && w.search.unproven > 0 && r.peak > float64(l.CPUs) {
		w.probe.begin(r)
		w.probe.first = true
		size = min(size, w.search.unproven) / 2
		w.search.unproven = 0
		return size
	}
	if crowded && r.suspect && r.mean > w.search.tolerated {
		l.Neighbors.probeLarger(now, w, r.peak)
	}
	if crowded && (w.search.raised || r.shared) {
		w.probe.schedule(now, r)
	}
	if size > r.peak {
		size = max(size, r.peak+1, w.limit)
	}
	return size
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }
