package clock

import (
	"time"
)

const (
	// A date outside these, which are in 2005 and 2103, is wrong. The upper one keeps numbers exact in JSON.
	minSkip, maxSkip = 1 << 50, 1<<52 - 1<<48
	// blindSkip is a week of 100,000 numbers a second.
	blindSkip = 1 << 36
)

// SkipTo returns where a counter must continue after part of its history was lost, as in a restore. known
// is its highest surviving value. The result is the date in microseconds, which no counter outruns, so it
// also exceeds the numbers of an earlier restore of the same backup. With a wrong date, it is far above known.
func SkipTo(now time.Time, known uint64) uint64 {
	known = max(known, minSkip)
	if date := uint64(now.UnixMicro()); date > known && date < maxSkip {
		return date
	}
	return known + blindSkip
}
