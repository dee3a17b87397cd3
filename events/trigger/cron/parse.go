package cron

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// fieldSpec describes one field of a cron expression.
type fieldSpec struct {
	name      string
	low, high int
	names     string // three letters per value, starting at low
}

const (
	monthNames   = "JANFEBMARAPRMAYJUNJULAUGSEPOCTNOVDEC"
	weekdayNames = "SUNMONTUEWEDTHUFRISAT"
)

// hasSeconds reports whether an expression begins with a field for seconds. The other form
// with six fields is AWS's, which always has a question mark.
func hasSeconds(expr string) bool {
	return len(strings.Fields(expr)) == 6 && !strings.ContainsAny(expr, "?(")
}

// parseWithSeconds parses an expression as Azure's NCRONTAB does.
func parseWithSeconds(expr string, loc *time.Location) (*cron, error) {
	fields := strings.Fields(abbreviate(strings.ToUpper(expr)))
	for i, whole := range []string{"*/60", "*/60", "*/24"} {
		if fields[i] == whole {
			fields[i] = "0"
		}
	}
	seconds, secondsErr := fieldSpec{"second", 0, 59, ""}.parse(fields[0])
	c, err := parseCron(strings.Join(fields[1:], " "), loc)
	if err := errors.Join(secondsErr, err); err != nil {
		return nil, fmt.Errorf("read as second minute hour day month weekday: %w", err)
	}
	c.seconds = seconds
	c.eitherDay = false
	return c, nil
}

// abbreviate shortens the names of months and weekdays to three letters.
func abbreviate(expr string) string {
	for i := range 12 {
		for _, name := range []string{time.Month(i + 1).String(), time.Weekday(i % 7).String()} {
			name = strings.ToUpper(name)
			expr = strings.ReplaceAll(expr, name, name[:3])
		}
	}
	return expr
}

func parseCron(expr string, loc *time.Location) (*cron, error) {
	fields := strings.Fields(strings.ToUpper(expr))
	aws := len(fields) == 6
	if !aws && len(fields) != 5 {
		return nil, fmt.Errorf("has %d fields; expected 5 (minute hour day month weekday), or 6 with the second first, or with the year last as in AWS", len(fields))
	}
	if aws && (fields[2] == "?") == (fields[4] == "?") {
		return nil, errors.New("with a year, exactly one of day and weekday must be ?; with seconds first, use neither ? nor cron()")
	}
	c := &cron{loc: loc, seconds: 1}
	var errs [6]error
	c.minutes, errs[0] = fieldSpec{"minute", 0, 59, ""}.parse(fields[0])
	c.hours, errs[1] = fieldSpec{"hour", 0, 23, ""}.parse(fields[1])
	errs[2] = c.days.parse(fields[2])
	c.months, errs[3] = fieldSpec{"month", 1, 12, monthNames}.parse(fields[3])
	errs[4] = c.weekdays.parse(fields[4], aws)
	if aws {
		errs[5] = c.parseYears(fields[5])
	} else {
		c.years = [4]uint64{^uint64(0), ^uint64(0), ^uint64(0), ^uint64(0)}
	}
	c.everyHour = c.hours == 1<<24-1
	c.eitherDay = !strings.ContainsAny(fields[2][:1]+fields[4][:1], "*?")
	return c, errors.Join(errs[:]...)
}

// parse parses a list of values, ranges and steps. A single value with a step extends
// to the maximum, so 5/15 means 5-59/15.
func (p fieldSpec) parse(field string) (uint64, error) {
	var set uint64
	for entry := range strings.SplitSeq(field, ",") {
		low, high, step, err := p.entry(entry)
		if err != nil {
			return 0, err
		}
		for v := low; v <= high; v += step {
			set |= 1 << v
		}
	}
	return set, nil
}

func (p fieldSpec) entry(entry string) (low, high, step int, err error) {
	span, every, stepped := strings.Cut(entry, "/")
	step = 1
	if stepped {
		if step, err = strconv.Atoi(every); err != nil || step < 1 || step > p.high {
			return 0, 0, 0, fmt.Errorf("%s: the step in %q must be between 1 and %d", p.name, entry, p.high)
		}
	}
	if span == "*" {
		return p.low, p.high, step, nil
	}
	from, to, isRange := strings.Cut(span, "-")
	if low, err = p.value(from); err != nil {
		return 0, 0, 0, err
	}
	high = low
	if isRange {
		if high, err = p.value(to); err != nil {
			return 0, 0, 0, err
		}
	} else if stepped {
		high = p.high
	}
	if high < low {
		return 0, 0, 0, fmt.Errorf("%s: %s ends before it starts; write it as two ranges", p.name, span)
	}
	return low, high, step, nil
}

func (p fieldSpec) value(s string) (int, error) {
	if at := strings.Index(p.names, s); len(s) == 3 && at >= 0 && at%3 == 0 {
		return p.low + at/3, nil
	}
	v, err := strconv.Atoi(s)
	if err != nil || v < p.low || v > p.high {
		return 0, fmt.Errorf("%s: %q must be between %d and %d", p.name, s, p.low, p.high)
	}
	return v, nil
}

func (s *days) parse(field string) error {
	day := fieldSpec{"day", 1, 31, ""}
	if field == "?" {
		field = "*"
	}
	for entry := range strings.SplitSeq(field, ",") {
		switch number, working := strings.CutSuffix(entry, "W"); {
		case entry == "L":
			s.last = true
		case entry == "LW":
			s.lastWorking = true
		case working:
			v, err := day.value(number)
			if err != nil {
				return err
			}
			s.nearest |= 1 << v
		default:
			set, err := day.parse(entry)
			if err != nil {
				return err
			}
			s.set |= set
		}
	}
	return nil
}

func (s *weekdays) parse(field string, aws bool) error {
	weekday := fieldSpec{"weekday", 0, 7, weekdayNames}
	if aws {
		weekday.low = 1 // Sunday
	}
	// index normalizes a weekday so that Sunday is 0.
	index := func(v int) int { return (v - weekday.low) % 7 }
	if field == "?" {
		field = "*"
	}
	for entry := range strings.SplitSeq(field, ",") {
		name, nth, numbered := strings.Cut(entry, "#")
		name, last := strings.CutSuffix(name, "L")
		if !numbered && !last {
			set, err := weekday.parse(entry)
			if err != nil {
				return err
			}
			for v := range 8 {
				if has(set, v) {
					s.set |= 1 << index(v)
				}
			}
			continue
		}
		if last && name == "" {
			s.set |= 1 << 6 // in AWS, a bare L means Saturday
			continue
		}
		v, err := weekday.value(name)
		if err != nil {
			return err
		}
		n, err := strconv.Atoi(nth)
		validWeek := err == nil && n >= 1 && n <= 5
		switch {
		case last && !numbered:
			s.last |= 1 << index(v)
		case numbered && !last && validWeek:
			s.nth[n] |= 1 << index(v)
		case numbered:
			return fmt.Errorf("weekday: %q must look like FRI#2, with a number from 1 to 5", entry)
		}
	}
	return nil
}

func (c *cron) parseYears(field string) error {
	year := fieldSpec{"year", firstYear, lastYear, ""}
	for entry := range strings.SplitSeq(field, ",") {
		low, high, step, err := year.entry(entry)
		if err != nil {
			return err
		}
		for v := low - firstYear; v <= high-firstYear; v += step {
			c.years[v/64] |= 1 << (v % 64)
		}
	}
	return nil
}
