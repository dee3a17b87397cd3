package cron

import (
	"slices"
	"time"
)

// Misfire says what happens to ticks that nobody fired in time, because there was
// no leader or the schedule was paused.
type Misfire string

// The ways to deal with missed ticks.
const (
	Skip Misfire = "skip" // they are lost; only one that is hardly late is fired
	Once Misfire = "once" // the last of them is fired, for all
	All  Misfire = "all"  // each is fired, but no more than Policy.Most
)

// Policy is how a schedule catches up.
type Policy struct {
	Misfire Misfire
	// Late is how late a tick may be and is still fired under Skip. Too low, and
	// a change of leaders loses ticks.
	Late time.Duration
	// Most bounds the ticks that are fired at once under All; the newest win.
	Most int
}

// DefaultPolicy fires the last missed tick once.
func DefaultPolicy() Policy { return Policy{Misfire: Once, Late: time.Minute, Most: 10} }

// maxCatchUp bounds Policy.Most, and with it the work that Due does.
const maxCatchUp = 1000

// Due returns the ticks to fire now, the oldest first, given the last one that was
// fired or, for a new schedule, when it was made. Its work does not grow with the
// time since last. Ticks that it leaves out are lost once a later one is fired.
func (s *Schedule) Due(last, now time.Time, p Policy) []time.Time {
	most := 1
	if p.Misfire == All {
		most = min(max(p.Most, 1), maxCatchUp)
	}
	if p.Misfire == Skip {
		// Just before, so that a tick exactly that late still counts.
		if earliest := now.Add(-p.Late - time.Nanosecond); earliest.After(last) {
			last = earliest
		}
	}
	var due []time.Time
	for until := now; len(due) < most; {
		tick := s.latest(last, until)
		if tick.IsZero() {
			break
		}
		due = append(due, tick)
		until = tick.Add(-time.Nanosecond)
	}
	slices.Reverse(due)
	return due
}

// latest returns the newest tick after one time and not after another, or zero. It
// halves the time between them, for Next never goes back when its argument grows.
func (s *Schedule) latest(after, until time.Time) time.Time {
	tick := s.Next(after)
	if tick.IsZero() || tick.After(until) {
		return time.Time{}
	}
	low, high := tick, until // Next(low) may be in time, Next(high) is not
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
