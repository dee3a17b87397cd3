package clock

import (
	"fmt"
	"math"
	"regexp"
	"strings"
	"time"
)

const (
	durationNumber = `[0-9]*\.?[0-9]+ ?`
	days           = durationNumber + `d`
	belowDays      = durationNumber + `(h|m|s|ms|us|µs|ns)`

	// DurationSyntax matches what [ParseDuration] accepts, besides a plain 0. JSON Schemas use it too.
	DurationSyntax = `^(` + days + `|` + belowDays + `)( ?` + belowDays + `)*$`
)

var durationSyntax = regexp.MustCompile(DurationSyntax)

// ParseDuration parses every duration that a user writes or Covey prints: "500ms", "1.5 s", "1h30m", "7d" or "1d12h".
// A day has 24 hours, and a duration is never negative.
func ParseDuration(text string) (time.Duration, error) {
	switch {
	case text == "0":
		return 0, nil
	case durationSyntax.MatchString(text + "h"):
		return 0, fmt.Errorf("%s has no unit: write %[1]ss for seconds, or use ms, m, h or d", text)
	case !durationSyntax.MatchString(text):
		return 0, fmt.Errorf("%q is not a duration such as 500ms, 30s, 1h30m or 7d", text)
	}
	dayCount, rest, hasDays := strings.Cut(strings.ReplaceAll(text, " ", ""), "d")
	if !hasDays {
		dayCount, rest = "0", dayCount
	}
	// Go has no unit for days, so they are read as hours and multiplied.
	hours, daysErr := time.ParseDuration(dayCount + "h")
	d, restErr := time.ParseDuration("0s" + rest)
	if daysErr != nil || restErr != nil || hours > (math.MaxInt64-d)/24 {
		return 0, fmt.Errorf("%s is longer than the 292 years that a duration can hold", text)
	}
	return 24*hours + d, nil
}
