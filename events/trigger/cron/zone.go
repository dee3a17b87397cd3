package cron

import "time"

// instant returns the moment at which clocks in loc show wall, whose own zone is
// ignored. For a repeated time it returns the first occurrence, and for a skipped time
// the end of the gap. time.Date guarantees neither.
func instant(wall time.Time, loc *time.Location) time.Time {
	y, m, d := wall.Date()
	wall = time.Date(y, m, d, wall.Hour(), wall.Minute(), wall.Second(), 0, time.UTC)
	t := time.Date(y, m, d, wall.Hour(), wall.Minute(), wall.Second(), 0, loc)
	start, end := t.ZoneBounds()
	shown := wallTime(t)
	switch {
	case shown.After(wall): // time.Date used the offset before the gap
		return start
	case shown.Before(wall): // time.Date used the offset after the gap
		return end
	case start.IsZero():
		return t
	}
	_, before := start.Add(-time.Nanosecond).Zone()
	if earlier := wall.Add(-time.Duration(before) * time.Second); earlier.Before(start) {
		return earlier.In(loc)
	}
	return t
}

// wallTime returns t's local clock reading as a UTC time.
func wallTime(t time.Time) time.Time {
	_, offset := t.Zone()
	return t.UTC().Add(time.Duration(offset) * time.Second)
}
