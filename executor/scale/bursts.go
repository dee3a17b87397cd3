package scale

import "time"

// minBursts is how many bursts within memory make a habit.
const minBursts = 2

// bursts measures how long calls would wait behind those that arrive with them, as the requests of
// one page do. The formulas for random arrivals do not see that.
type bursts struct {
	latest time.Time
	ahead  time.Duration // CPU time of the calls that came with the latest
	// These decay like the sums of Work. count is the bursts that have held a call up for Interval.
	count, waited float64
}

// arrive adds a call. It is part of a burst if it follows the previous one within gap.
func (b *bursts) arrive(now time.Time, cpu, gap time.Duration) {
	together := now.Sub(b.latest) < gap
	b.latest = now
	if !together {
		b.ahead = 0
		return
	}
	if b.ahead < Interval && b.ahead+cpu >= Interval {
		b.count++
	}
	b.ahead = min(b.ahead+cpu, MaxLag) // one huge burst must not outweigh all other calls
	b.waited += b.ahead.Seconds()
}

// instances returns how many keep the mean of that wait within Interval, over the given number of calls.
func (b *bursts) instances(calls, kept float64) int {
	if kept*b.count < minBursts {
		return 1
	}
	return ceil(b.waited / max(calls, 1) / Interval.Seconds())
}
