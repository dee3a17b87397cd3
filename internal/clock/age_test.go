package clock

import (
	"testing"
	"time"
)

func TestParseAge(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]time.Duration{
		"1d": 24 * time.Hour, "1d12h": 36 * time.Hour, "90m": 90 * time.Minute, "d": 0, "-1d": 0, "-1h": 0, "1d-2h": 0, "1h1d": 0, "999999d": 0,
	} {
		if got, err := ParseAge(text); got != want || (err == nil) != (want != 0) {
			t.Errorf("ParseAge(%q) = %v, %v", text, got, err)
		}
	}
}
