package clock

import (
	"testing"
	"time"
)

func TestSkipPassesTheKnownCounterWhateverTheDate(t *testing.T) {
	t.Parallel()
	today := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	first := SkipTo(today, 7)
	if again := SkipTo(today.Add(time.Second), 7); again < first+1_000_000 {
		t.Errorf("a second restore goes on at %d, and the first at %d", again, first)
	}
	for _, years := range []int{-100, -57, -1, 500} {
		if got := SkipTo(today.AddDate(years, 0, 0), first); got < first+blindSkip || got >= 1<<52 {
			t.Errorf("a clock that is %d years off goes from %d to %d", years, first, got)
		}
	}
}
