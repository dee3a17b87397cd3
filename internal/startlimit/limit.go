// Package startlimit says how many instances may be starting at once on a node: as many
// as its processors have room for, which it measures instead of counting. A start
// that waits for a disk or for another service leaves the processors free, and a
// node whose processors are busy with calls has no room for starts.
//
// Limit is pure; Pressure reads the kernel.
package startlimit

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

const (
	// easy and crowded are the pressures below which the limit rises and above which
	// it falls. Between them it stays, so that it does not swing.
	easy, crowded = 0.4, 0.8
	// most is how far the limit may rise above what it is without measurements.
	// It is bounded since starts also take memory, descriptors and locks of the
	// kernel, which no pressure tells.
	most = 8
	// stale is how old a measurement may be to be believed.
	stale = 2 * time.Second
)

// Limit is the number of starts at once. It rises by one for each measurement of
// easy processors while starts wait, and falls by a quarter for each of crowded
// ones: slowly up, quickly down, as TCP does.
type Limit struct {
	base  int
	limit int
	at    time.Time // of the newest measurement
}

// NewLimit returns a limit that is base as long as nothing is measured.
func NewLimit(base int) Limit { return Limit{base: max(base, 1), limit: max(base, 1)} }

// Observe takes a measurement of the time since the last one: the part of it for
// which something that could have run had to wait for a processor, from 0 to 1.
// wanted tells that starts waited for the limit; without that it does not rise.
func (l *Limit) Observe(pressure float64, wanted bool, now time.Time) {
	l.at = now
	switch {
	case pressure > crowded:
		// At half of base calls still get their instances while others run.
		l.limit = max(l.limit*3/4, (l.base+1)/2)
	case pressure < easy && wanted:
		l.limit = min(l.limit+1, l.base*most)
	case pressure < easy && l.limit < l.base:
		l.limit++
	}
}

// Now returns the limit, which is base again when measurements have stopped.
func (l *Limit) Now(now time.Time) int {
	if now.Sub(l.at) > stale {
		l.limit = l.base
	}
	return l.limit
}

// Pressure measures how contended this machine's processors are. The zero value
// is not usable; see NewPressure. It is for one goroutine.
type Pressure struct {
	proc  string
	procs int

	total time.Duration // stalled, at the last reading
	at    time.Time     // zero before the first reading
}

// NewPressure measures with the files of proc, normally /proc, for that many
// processors.
func NewPressure(proc string, procs int) *Pressure {
	return &Pressure{proc: proc, procs: max(procs, 1)}
}

// Measure returns the part of the time since the last call in which something
// that could have run had to wait for a processor. Where the kernel does not
// count that (pressure stall information is off), it is estimated from how much
// more could run just now than there are processors. It reports false when neither
// is known, and for the first call of the former.
func (p *Pressure) Measure(now time.Time) (float64, bool) {
	total, ok := p.stalled()
	if !ok {
		return p.crowd()
	}
	before, at := p.total, p.at
	p.total, p.at = total, now
	if at.IsZero() || !now.After(at) {
		return 0, false
	}
	return clamp(float64(total-before) / float64(now.Sub(at))), true
}

// stalled reads how long ever something had to wait for a processor:
// "some avg10=0.00 avg60=0.00 avg300=0.00 total=MICROSECONDS".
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

// crowd reads the fourth field of loadavg, "RUNNABLE/ALL". As many waiting as
// running counts as full pressure.
func (p *Pressure) crowd() (float64, bool) {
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
