package scale

import (
	"math"
	"time"
)

// Reading is what one instance has done since its previous reading.
type Reading struct {
	// ran and waited are the time that its threads ran, and waited for a CPU.
	ran, waited time.Duration

	calls    int           // that began
	finished int           // calls of a backlog that ran to their end
	took     time.Duration // summed over those
	busy     time.Duration // with at least one call
	inFlight time.Duration // summed over the calls
	// gaps sums the squares of the computing times between two answers, in seconds. If calls only
	// compute, each gap is one call's own time, without its wait behind the others.
	gaps float64
}

// ofCalls limits waited to what the calls can have lost, if they run on at most so many threads, or 0 for any number.
// The kernel adds up all threads, and a runtime's own, such as Go's monitor, may wait for as long as a call computes.
func (r Reading) ofCalls(threads int) Reading {
	wanted := r.inFlight
	if threads > 0 {
		wanted = min(wanted, time.Duration(threads)*r.busy)
	}
	r.waited = max(min(r.waited, wanted-r.ran), 0)
	return r
}

// Tally follows an instance's calls between two readings. The zero value has none.
type Tally struct {
	running     int
	at          time.Time // up to which sums is complete
	gapSince    time.Time
	waitedUntil time.Time // the latest reading in which its calls mostly waited
	sums        Reading
}

// Begin records that a call begins.
func (t *Tally) Begin(now time.Time) {
	t.advance(now)
	if t.running == 0 {
		t.gapSince = t.at
	}
	t.running++
	t.sums.calls++
}

// End records that a call ends.
func (t *Tally) End(now time.Time) {
	t.advance(now)
	gap := min(t.at.Sub(t.gapSince), t.at.Sub(t.waitedUntil)).Seconds()
	t.sums.gaps += gap * gap
	t.gapSince = t.at
	t.running--
}

// Finished records that a backlog's call which has ended had run to its end, and how long it took.
func (t *Tally) Finished(took time.Duration) {
	t.sums.finished++
	t.sums.took += took
}

// Running returns the number of calls that have begun and not ended.
func (t *Tally) Running() int { return t.running }

// Ahead returns how many calls a further one would find in front of it, given their mean duration. One that
// is about to end counts less than one that has just begun, and one that is long overdue counts as many.
func (t *Tally) Ahead(now time.Time, call time.Duration) float64 {
	if t.running == 0 || call == 0 {
		return float64(t.running)
	}
	return float64(t.running) + math.Abs(float64(now.Sub(t.gapSince))/float64(call)-1)/2
}

// Read completes a reading with what the kernel's totals have gained, and begins the next.
func (t *Tally) Read(now time.Time, ran, waited time.Duration) Reading {
	t.advance(now)
	r := t.sums
	r.ran = max(ran, 0)
	r.waited = max(waited, 0) // a thread that exits takes its total with it
	computing := min(float64(r.ran+r.waited)/float64(max(r.busy, 1)), 1)
	r.gaps *= computing * computing
	if computing < 0.5 { // or a stalled database would pass for one long computation
		t.waitedUntil = t.at
	}
	t.sums = Reading{}
	return r
}

func (t *Tally) advance(now time.Time) {
	if now.Before(t.at) { // callers read the clock before they take their lock
		return
	}
	if t.running > 0 {
		elapsed := now.Sub(t.at)
		t.sums.busy += elapsed
		t.sums.inFlight += elapsed * time.Duration(t.running)
	}
	t.at = now
}
