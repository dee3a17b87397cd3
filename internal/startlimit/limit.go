// Package startlimit adapts the number of concurrent instance starts on a node to the
// measured CPU pressure. A fixed limit would be too low when starts wait on I/O, and
// too high when calls already occupy the CPUs.
//
// Limit is pure logic. Pressure reads measurements from the kernel.
package startlimit

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

const (
	// The limit rises below lowPressure and falls above highPressure. The gap between
	// them prevents oscillation.
	lowPressure, highPressure = 0.4, 0.8
	// maxFactor caps the limit as a multiple of its base. Starts also use memory,
	// descriptors and kernel locks, which CPU pressure does not reflect.
	maxFactor = 8
	// stale is the age after which a measurement is ignored.
	stale = 2 * time.Second
)

// Limit is the number of concurrent starts allowed. Like TCP's congestion window it
// uses additive increase and multiplicative decrease: plus one under low pressure while
// starts are waiting, and minus a quarter under high pressure.
type Limit struct {
	base  int
	limit int
	at    time.Time // time of the latest measurement
}

// NewLimit returns a limit that equals base until there are measurements.
func NewLimit(base int) Limit { return Limit{base: max(base, 1), limit: max(base, 1)} }

// Observe records the CPU pressure, from 0 to 1, since the last call. wanted means that
// starts had to wait for the limit; otherwise it does not rise above base.
func (l *Limit) Observe(pressure float64, wanted bool, now time.Time) {
	l.at = now
	switch {
	case pressure > highPressure:
		// Keep at least half of base, so that instances still start under load.
		l.limit = max(l.limit*3/4, (l.base+1)/2)
	case pressure < lowPressure && wanted:
		l.limit = min(l.limit+1, l.base*maxFactor)
	case pressure < lowPressure && l.limit < l.base:
		l.limit++
	}
}

// Now returns the current limit. It reverts to base if measurements have stopped.
func (l *Limit) Now(now time.Time) int {
	if now.Sub(l.at) > stale {
		l.limit = l.base
	}
	return l.limit
}

// Pressure measures CPU contention. Create one with NewPressure. It is not safe for
// concurrent use.
type Pressure struct {
	proc  string
	procs int

	total time.Duration // total stall time at the last reading
	at    time.Time     // zero before the first reading
}

// NewPressure returns a Pressure that reads from proc, normally /proc, on a machine
// with procs CPUs.
func NewPressure(proc string, procs int) *Pressure {
	return &Pressure{proc: proc, procs: max(procs, 1)}
}

// Measure returns the fraction of time since the last call during which a runnable task
// waited for a CPU. Without pressure stall information (PSI), it estimates this from
// the current number of runnable tasks. It returns false for the first PSI reading, or
// if neither source is available.
func (p *Pressure) Measure(now time.Time) (float64, bool) {
	total, ok := p.stalled()
	if !ok {
		return p.fromLoadavg()
	}
	before, at := p.total, p.at
	p.total, p.at = total, now
	if at.IsZero() || !now.After(at) {
		return 0, false
	}
	return clamp(float64(total-before) / float64(now.Sub(at))), true
}

// stalled parses the total CPU stall time from "some avg10=0.00 avg60=0.00 avg300=0.00
// total=MICROSECONDS".
func (p *Pressure) stalled() (time.Duration, bool) {
	text, err := os.ReadFile(filepath.Join(p.proc, "pressure", "cpu"))
	if err != nil {
		return 0, false
	}
	line, _, _ := strings.Cut(string(text), "\n")
	if !strings.HasPrefix(line, "some ") {
		return 0, false
	}
	_, total, _ := strings.Cut(line, " total=")
	us, err := strconv.ParseInt(strings.TrimSpace(total), 10, 64)
	return time.Duration(us) * time.Microsecond, err == nil
}

// fromLoadavg estimates pressure from loadavg's fourth field, "RUNNABLE/ALL". Two
// runnable tasks per CPU count as full pressure.
func (p *Pressure) fromLoadavg() (float64, bool) {
	text, err := os.ReadFile(filepath.Join(p.proc, "loadavg"))
	if err != nil {
		return 0, false
	}
	fields := strings.Fields(string(text))
	if len(fields) < 4 {
		return 0, false
	}
	runnable, _, _ := strings.Cut(fields[3], "/")
	n, err := strconv.Atoi(runnable)
	return clamp(float64(n-p.procs) / float64(p.procs)), err == nil
}

func clamp(v float64) float64 { return min(max(v, 0), 1) }
