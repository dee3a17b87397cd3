package clock

import (
	"testing"
	"time"

	"pgregory.net/rapid"
)

func TestParseDuration(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]time.Duration{
		"1d": 24 * time.Hour, "1d12h": 36 * time.Hour, "1.5d": 36 * time.Hour, "90m": 90 * time.Minute, "1h 30m": 90 * time.Minute,
		"12.5 ms": 12500 * time.Microsecond, ".5s": time.Second / 2, "250µs": 250 * time.Microsecond,
		"": 0, "d": 0, "30": 0, "1 30s": 0, "1,5s": 0, "-1d": 0, "-1h": 0, "1d-2h": 0, "1h1d": 0, "999999d": 0, "106751d24h": 0,
	} {
		if got, err := ParseDuration(text); got != want || (err == nil) != (want != 0) {
			t.Errorf("ParseDuration(%q) = %v, %v", text, got, err)
		}
	}
}

func TestParseDurationReadsWhatGoPrints(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		want := time.Duration(rapid.Int64Min(0).Draw(t, "nanoseconds"))
		if got, err := ParseDuration(want.String()); got != want || err != nil {
			t.Errorf("ParseDuration(%q) = %v, %v", want, got, err)
		}
	})
}
