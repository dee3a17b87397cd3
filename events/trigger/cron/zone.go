package cron

import "time"

// instant returns when clocks in loc show what wall shows; its own zone does not
// matter. If they show it twice, the first time; if never, when the gap ends.
// time.Date promises neither.
func instant(wall time.Time, loc *time.Location) time.Time {
	y, m, d := wall.Date()
	wall = time.Date(y, m, d, wall.Hour(), wall.Minute(), wall.Second(), 0, time.UTC)
	t := time.Date(y, m, d, wall.Hour(), wall.Minute(), wall.Second(), 0, loc)
	start, end := t.ZoneBounds()
	shown := showing(t)
	switch {
	case shown.After(wall): // reckoned with the time before the gap
		return start
	case shown.Before(wall): // reckoned with the time behind it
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

// showing returns what clocks show at t, as a time in UTC.
func showing(t time.Time) time.Time {
	_, offset := t.Zone()
	return t.UTC().Add(time.Duration(offset) * time.Second)
}
