package window

import (
	"cmp"
	"math"
	"time"
)

// PlainPool is the size of an ordinary job queue's pool. A window allows fewer calls only on evidence of a bottleneck.
const PlainPool = 32

const (
	// A new window grows to PlainPool within rampTime. While no call has finished, it also grows to blindCalls for each CPU.
	blindCalls, rampTime = 5, 6 * time.Second
	// patience is how long a full window waits for a call to end before it grows anyway.
	patience = 30 * time.Second
	// forgetAfter is the pause after which the next backlog begins anew, because its inputs may differ.
	forgetAfter = time.Minute
	// recheck is how often a full window is asked again.
	recheck = 250 * time.Millisecond
	// A failed call keeps its place for as long as a call takes, within these bounds. The first applies while that is unknown.
	firstCooldown, longestCooldown = time.Second, 10 * time.Second
)

// Load describes a queue's calls at one moment.
type Load struct {
	// Running counts those that have begun and not ended.
	Running int
	// CPUs counts the CPUs that may run them. The window allows one call for each, unless it has found a bottleneck.
	CPUs int
	// Timeout is the longest that one may run.
	Timeout time.Duration
	// SingleAttempt means that a node cannot repeat the calls that a crowd has made fail.
	SingleAttempt bool
	// Neighbors is shared by the windows whose calls may use the same pools. It is nil if those are on other machines.
	// They then take part only in the regular probes, so only those raise the base. Otherwise they would outbid each other.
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
	// cause is why limit has last changed, and started is when the first call began.
	cause   Cause
	started time.Time
	// round measures the current limit, which was set at resized. rounds numbers it.
	round   round
	rounds  uint64
	resized time.Time
	search  search
	prober  prober
	// latest is how long the latest success took. A crowd slows the calls that succeed, but an input that hangs does not.
	latest time.Duration
	// open counts the calls between Begin and End. Unlike Load.Running, it includes those whose results are being stored.
	open int
	// progress is when a call last ended or, in an empty window, began.
	progress time.Time
	hang     hang
	// cooldowns holds until when each failed call keeps its place. One place would otherwise fail a whole backlog in seconds.
	cooldowns []time.Time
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
	limit := w.places(now, w.own(now, l)) - w.cooling(now, l)
	if l.Running >= limit && !w.nearTimeout(l) && (w.hang.seen || !w.behind(now, l, now.Sub(w.progress))) {
		w.hang.grow(now, l, limit, cmp.Or(w.usual(), w.latest))
	}
	return max(limit+w.hang.lent, 0)
}

// own returns the load of the window's own places: without the lent ones, and with those that failed calls keep.
func (w *Window) own(now time.Time, l Load) Load {
	l.Running = max(l.Running-w.hang.lent, min(l.Running, 1)) + w.cooling(now, l)
	return l
}

// coolDown lets a failed call keep its place.
func (w *Window) coolDown(now, began time.Time) {
	length := cmp.Or(w.latest, firstCooldown)
	if s := &w.search; s.last.n > 0 { // quick calls may need no place in the pool, so it goes by the long ones
		length = time.Duration(max(s.last.long(), s.base.long()) * float64(time.Second))
	}
	if until := began.Add(min(length, longestCooldown)); until.After(now) {
		w.cooldowns = append(w.cooldowns, until)
	}
}

// cooling returns how many places failed calls keep. They keep none while no call runs that could have crowded them out.
func (w *Window) cooling(now time.Time, l Load) int {
	for len(w.cooldowns) > 0 && (l.Running == 0 || !w.cooldowns[0].After(now)) {
		w.cooldowns = w.cooldowns[1:]
	}
	return len(w.cooldowns)
}

// usual returns how long the calls of the latest round took, or 0.
func (w *Window) usual() time.Duration { return w.search.last.duration() }

// behind reports whether calls that have run for so long may be waiting behind those of a neighbor.
func (w *Window) behind(now time.Time, l Load, waited time.Duration) bool {
	return l.Running > 0 && w.hear(now, l, waited.Seconds()).line()
}

// nearTimeout reports whether calls are so slow that one which waits for another times out.
func (w *Window) nearTimeout(l Load) bool { return w.latest > l.Timeout/2 }

// places returns the number of the window's own places.
func (w *Window) places(now time.Time, l Load) int {
	var quiet time.Duration
	if l.Running > 0 {
		quiet = now.Sub(w.progress)
	}
	if last := &w.search.last; quiet > time.Second && (last.n == 0 || quiet.Seconds() > 6*last.long()) {
		w.unblock(now, l, quiet)
	}
	if w.limit > 0 {
		w.advance(now, l)
	}
	if w.search.last.n == 0 && w.behind(now, l, max(quiet, w.latest)) { // it cannot know yet how many calls that line has room for
		return max(l.Running, l.CPUs)
	}
	if w.limit == 0 {
		return max(ramp(l, quiet), w.floor(now, l))
	}
	return max(int(w.limit), w.floor(now, l), 1)
}

// floor returns the least number of places.
func (w *Window) floor(now time.Time, l Load) int {
	switch {
	case w.search.bottleneck || w.search.timedOut:
		return min(l.CPUs, max(l.CPUs/4, 2)) // a pool may have fewer places than the cluster has CPUs
	case w.started.IsZero():
		return l.CPUs
	case l.SingleAttempt && w.limit == 0: // until a call has finished, no node knows how many it can run
		return l.CPUs
	}
	// It rises gradually, so that the first calls show how they fare without a crowd.
	return max(l.CPUs, int(PlainPool*min(now.Sub(w.started).Seconds()/rampTime.Seconds(), 1)))
}

// unblock handles calls that take much longer than the window has seen. They hold its places, so no experiment can run.
func (w *Window) unblock(now time.Time, l Load, quiet time.Duration) {
	w.search.bottleneck = false
	restart := func(size float64) {
		w.search = search{timedOut: w.search.timedOut}
		w.prober = prober{}
		w.cause = Starting
		w.resize(now, size)
	}
	wait := max(patience, 4*w.usual())
	mayTakeLong := l.Timeout > leap*wait && w.hang.timeouts(now, l) < 1
	switch {
	case w.behind(now, l, quiet):
	case w.prober.running != nil:
		restart(w.prober.running.before.peak)
	case mayTakeLong && quiet > wait && l.Running >= int(w.limit): // calls that take minutes must not wait for each other
		restart(leap * float64(l.Running))
		w.progress = now
	}
}

// ramp returns how many calls may run after so long without a measurement. It begins slowly, because those calls may yet compute together.
func ramp(l Load, d time.Duration) int {
	return int(math.Round(float64(max(l.CPUs, 1)) * min(1+(blindCalls-1)*math.Pow(d.Seconds()/rampTime.Seconds(), 2), blindCalls)))
}

// Recheck returns when a limit that holds calls back may have risen.
func (w *Window) Recheck(now time.Time, l Load) time.Duration {
	d := min(recheck, l.Timeout/doublings)
	if len(w.cooldowns) > 0 {
		d = min(d, w.cooldowns[0].Sub(now))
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

// Begin records that a call begins. l does not count it yet.
func (w *Window) Begin(now time.Time, l Load) Ticket {
	if l.Running == 0 {
		w.progress = now
	}
	if w.started.IsZero() {
		w.started = now
	}
	w.hang.begin(now, l)
	w.open++
	running := w.own(now, l).Running + 1
	// Calls that begin just after a growth are no sample, because they run at nearly the old concurrency.
	// If most calls are quick, it also takes a while until the others fill the places.
	filling := float64(running) < 0.7*w.limit || w.search.spread > 2
	early := filling && now.Sub(w.resized) < w.usual()/4
	if early || !w.round.join(now, running) {
		return Ticket{began: now}
	}
	return Ticket{round: w.rounds + 1, began: now}
}

// End records that a call has ended. l still counts it.
func (w *Window) End(now time.Time, l Load, t Ticket, c Call) {
	if !t.began.IsZero() {
		w.open = max(w.open-1, 0)
	}
	if c.Outcome == Succeeded {
		w.latest = c.Ran
	}
	own := w.own(now, l)
	if c.Outcome != Returned {
		w.progress = now
		w.hang.end(now, l, c.Outcome == TimedOut)
	}
	if c.Outcome == TimedOut && !w.nearTimeout(l) {
		c.Outcome = Failed
	}
	if c.Outcome == Failed {
		w.coolDown(now, t.began)
	}
	w.search.timedOut = w.search.timedOut || c.Outcome == TimedOut
	if w.limit == 0 && c.timed() {
		blind := 2 * c.Ran // the first round takes about another call's time
		if w.behind(now, l, c.Ran) {
			blind = 0
		}
		w.limit = float64(max(own.Running, ramp(l, blind)))
	}
	w.round.end(now, own.Running, t.round == w.rounds+1, t.began, c)
	w.advance(now, own)
}

// advance sets the next limit if the round is over, or a probe should begin.
func (w *Window) advance(now time.Time, l Load) {
	waited := w.round.stalled(now)
	hanging := waited > min(l.Timeout/6, patience) && !w.behind(now, l, waited)
	if hanging || w.round.complete(now) {
		w.resize(now, w.next(now, w.round.result(now, l, hanging), l))
	}
	if s, p := &w.search, &w.prober; s.last.n > 0 && p.running == nil {
		joins := s.slowdown > joinAbove && w.hear(now, l, s.last.mean()).probed.After(p.ended)
		if due := p.isDue(now); due || joins {
			w.resize(now, min(w.limit, p.begin(now, s, due)))
		}
	}
	w.tell(now, l)
}

// resize begins a round.
func (w *Window) resize(now time.Time, limit float64) {
	w.resized = now
	w.limit = min(max(math.Round(limit), 1), math.MaxInt32)
	w.round = round{longestEver: w.round.longestEver, wanted: sampleSize(w.search.spread, w.limit)}
	w.rounds++
}

// next returns the limit after a round.
func (w *Window) next(now time.Time, r result, l Load) float64 {
	if r.mostTimedOut {
		w.cause = Timeouts
		if r.peak <= float64(l.CPUs) { // no crowd has caused that
			w.latest = 0
		}
		return r.peak / 2
	}
	s, p := &w.search, &w.prober
	previous := s.last.peak
	s.learn(r)
	if p.running != nil {
		return p.next(now, s)
	}
	others := w.hear(now, l, r.mean())
	size := s.next(previous, l, others)
	w.cause = s.cause()
	if p.doubts(now, s, size, others) {
		return min(size, p.begin(now, s, l.Neighbors != nil))
	}
	if size > r.peak {
		size = max(size, r.peak+1, w.limit)
	}
	return size
}
