// Package cron parses and runs schedules. Run times depend only on the expression and
// zone, so every node computes the same ones.
//
// An expression is one of:
//
//	30 2 * * 1-5            minute, hour, day, month, weekday (0 or 7 is Sunday)
//	15 30 2 * * 1-5         the same after a field for seconds, as in Azure's NCRONTAB
//	cron(30 2 ? * 2-6 *)    the AWS form, which adds a year; Sunday is 1
//	@hourly @daily @weekly @monthly @yearly
//	rate(5 minutes)         multiples of the interval since the Unix epoch
//	at(2026-12-24T18:00:00)
//
// The day may also be L (last day), LW (last working day) or 15W (the working day
// nearest the 15th in the same month). The weekday may be FRI#2 (second Friday) or FRIL
// (last Friday). If both day and weekday are given, either may match, as in cron. With
// seconds, both must match, as in Azure. The AWS form requires a question mark for one of
// them, which tells it from the form with seconds even without cron().
//
// Across daylight saving changes, an expression with specific hours runs once per local
// time. Skipped times produce a single run at the end of the gap, and a repeated time
// runs on its first occurrence. An expression that matches every hour, such as
// */10 * * * *, follows elapsed time and neither loses nor gains runs.
package cron

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // machines without a database of time zones are common
)

// Schedule is a parsed expression. It is immutable and safe for concurrent use.
type Schedule struct {
	runs interface {
		// next returns the first run after a time, or the zero time.
		next(after time.Time) time.Time
	}
}

// Parse parses an expression. zone is a name such as Europe/Berlin; empty means UTC. An
// expression that never matches is an error.
func Parse(expr, zone string) (*Schedule, error) {
	if zone == "Local" {
		return nil, errors.New(`time zone "Local" differs from node to node; name one, such as Europe/Berlin`)
	}
	loc, err := time.LoadLocation(zone)
	if err != nil {
		return nil, fmt.Errorf("time zone %q: %w", zone, err)
	}
	s, err := parse(strings.TrimSpace(expr), loc)
	if err != nil {
		return nil, fmt.Errorf("schedule %q: %w", expr, err)
	}
	if s.Next(time.Unix(0, 0)).IsZero() {
		return nil, fmt.Errorf("schedule %q: there is no such day", expr)
	}
	return s, nil
}

func parse(expr string, loc *time.Location) (*Schedule, error) {
	switch expr {
	case "@hourly":
		expr = "0 * * * *"
	case "@daily", "@midnight":
		expr = "0 0 * * *"
	case "@weekly":
		expr = "0 0 * * 0"
	case "@monthly":
		expr = "0 0 1 * *"
	case "@yearly", "@annually":
		expr = "0 0 1 1 *"
	}
	if hasSeconds(expr) {
		c, err := parseWithSeconds(expr, loc)
		return &Schedule{c}, err
	}
	kind, arg, ok := strings.Cut(strings.TrimSuffix(expr, ")"), "(")
	if !ok {
		c, err := parseCron(expr, loc)
		return &Schedule{c}, err
	}
	switch {
	case !strings.HasSuffix(expr, ")"):
		return nil, errors.New("the closing parenthesis is missing")
	case kind == "cron":
		c, err := parseCron(arg, loc)
		return &Schedule{c}, err
	case kind == "rate":
		r, err := parseRate(arg)
		return &Schedule{r}, err
	case kind == "at":
		t, err := time.Parse("2006-01-02T15:04:05", arg)
		if err != nil {
			return nil, errors.New("at requires a local time such as 2026-12-24T18:00:00")
		}
		return &Schedule{at(instant(t, loc))}, nil
	}
	return nil, fmt.Errorf("%q is unknown; use cron, rate or at", kind)
}

// Next returns the first run after a time, or the zero time if there is none.
func (s *Schedule) Next(after time.Time) time.Time { return s.runs.next(after) }

type at time.Time

func (a at) next(after time.Time) time.Time {
	if time.Time(a).After(after) {
		return time.Time(a)
	}
	return time.Time{}
}

type rate time.Duration

func parseRate(arg string) (rate, error) {
	const usage = "rate requires a number and a unit, such as 30 seconds, 5 minutes, 1 hour or 7 days"
	fields := strings.Fields(arg)
	if len(fields) != 2 {
		return 0, errors.New(usage)
	}
	units := map[string]time.Duration{"second": time.Second, "minute": time.Minute, "hour": time.Hour, "day": 24 * time.Hour}
	n, err := strconv.Atoi(fields[0])
	unit, ok := units[strings.TrimSuffix(fields[1], "s")]
	if err != nil || !ok || n < 1 {
		return 0, errors.New(usage)
	}
	if limit := 10 * 365 * 24 * time.Hour; time.Duration(n) > limit/unit {
		return 0, errors.New("is longer than ten years")
	}
	return rate(time.Duration(n) * unit), nil
}

func (r rate) next(after time.Time) time.Time {
	every := int64(time.Duration(r) / time.Second)
	since := after.Unix() // rounds down, even before 1970
	n := since / every
	if since%every < 0 {
		n--
	}
	return time.Unix((n+1)*every, 0).UTC()
}

// Jitter returns a run's delay in [0, limit). It is deterministic, so a new leader
// computes the same delay, while schedules with the same expression are spread out.
func Jitter(name string, run time.Time, limit time.Duration) time.Duration {
	if limit <= 0 {
		return 0
	}
	sum := sha256.Sum256(binary.BigEndian.AppendUint64([]byte(name), uint64(run.Unix())))
	return time.Duration(binary.BigEndian.Uint64(sum[:8]) % uint64(limit))
}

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
func DefaultPolicy() Policy { return Policy{Misfire: Once, Grace: time.Minute, MaxRuns: maxCatchUp} }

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
