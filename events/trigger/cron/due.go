package cron

import (
	"slices"
	"time"
)

// Misfire selects what happens to runs that were missed, for example while there was no
// leader.
type Misfire string

// The misfire policies.
const (
	Skip Misfire = "skip" // drop them, except within Policy.Grace
	Once Misfire = "once" // fire only the latest
	All  Misfire = "all"  // fire each, up to Policy.MaxRuns
)

// Policy controls how a schedule catches up.
type Policy struct {
	Misfire Misfire
	// Grace is how late a run may fire under Skip. If it is too short, leader changes
	// drop runs.
	Grace time.Duration
	// MaxRuns limits the catch-up runs under All. The newest are kept.
	MaxRuns int
}

// DefaultPolicy fires the latest missed run once.
func DefaultPolicy() Policy { return Policy{Misfire: Once, Grace: time.Minute, MaxRuns: 10} }

// maxCatchUp caps Policy.MaxRuns, which bounds the work in Due.
const maxCatchUp = 1000

// Due returns the runs to fire now, oldest first. last is the previous run or, for a
// new schedule, its creation time. Due does not iterate over all missed runs. The ones
// it omits are dropped once a later run fires.
func (s *Schedule) Due(last, now time.Time, p Policy) []time.Time {
	limit := 1
	if p.Misfire == All {
		limit = min(max(p.MaxRuns, 1), maxCatchUp)
	}
	if p.Misfire == Skip {
		// Subtract a nanosecond so that a run exactly Grace late still fires.
		if earliest := now.Add(-p.Grace - time.Nanosecond); earliest.After(last) {
			last = earliest
		}
	}
	var due []time.Time
	for until := now; len(due) < limit; {
		run := s.latest(last, until)
		if run.IsZero() {
			break
		}
		due = append(due, run)
		until = run.Add(-time.Nanosecond)
	}
	slices.Reverse(due)
	return due
}

// latest returns the last run in (after, until], or the zero time. It uses binary
// search, since Next is monotonic.
func (s *Schedule) latest(after, until time.Time) time.Time {
	run := s.Next(after)
	if run.IsZero() || run.After(until) {
		return time.Time{}
	}
	low, high := run, until // Next(low) may be in range; Next(high) is not
	for {
		next := s.Next(low)
		if next.IsZero() || next.After(until) {
			return low
		}
		low = next
		middle := low.Add(high.Sub(low) / 2)
		if next := s.Next(middle); next.IsZero() || next.After(until) {
			high = middle
		} else {
			low = next
		}
	}
}
