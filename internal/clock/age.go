package clock

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// ParseAge parses a duration that is not negative. It may begin with whole days, as in "7d" or
// "1d12h".
func ParseAge(text string) (time.Duration, error) {
	hours := text
	if days, rest, ok := strings.Cut(text, "d"); ok {
		n, err := strconv.ParseUint(days, 10, 16)
		if err != nil {
			return 0, fmt.Errorf("parse the days of %q: %w", text, err)
		}
		hours = strconv.FormatUint(24*n, 10) + "h" + rest
	}
	d, err := time.ParseDuration(hours)
	if err != nil || d < 0 {
		return 0, fmt.Errorf("%q is not a duration such as 10m or 7d", text)
	}
	return d, nil
}
