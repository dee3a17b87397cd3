package backoff

import (
	"context"
	"testing"
	"time"

	"github.com/covey-dev/covey/test/testenv"
)

func TestDelayGrowsToItsCapAndEndsWithTheContext(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		p := New(100*time.Millisecond, time.Second)
		for i := range 10 {
			start := time.Now()
			p.Wait(t.Context())
			least := min(100*time.Millisecond<<i, time.Second) / 2
			if took := time.Since(start); took < least || took > 2*least {
				t.Errorf("wait %d took %v, want between %v and %v", i, took, least, 2*least)
			}
		}
		p.Reset()
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if start := time.Now(); p.Wait(ctx) || time.Since(start) != 0 {
			t.Error("Wait succeeded after the context was canceled")
		}
	})
}

func TestExponentialDoesNotOverflow(t *testing.T) {
	t.Parallel()
	for n, want := range map[int]time.Duration{-1: time.Second, 0: time.Second, 5: 32 * time.Second, 6: time.Minute, 40: time.Minute, 1000: time.Minute} {
		if got := Exponential(time.Second, time.Minute, n); got != want {
			t.Errorf("retry %d: got %v, want %v", n, got, want)
		}
	}
}

func TestTicksCoincideAndNeverFollowEachOtherClosely(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		for _, work := range []time.Duration{0, 1, 499 * time.Millisecond, 999 * time.Millisecond, 7300 * time.Millisecond} {
			Sleep(t.Context(), work)
			start := time.Now()
			Tick(t.Context(), time.Second)
			if took := time.Since(start); time.Now().Nanosecond() != 0 || took < time.Second/2 || took > 3*time.Second/2 {
				t.Errorf("after %v of work, the tick took %v and came at %v", work, took, time.Now())
			}
		}
	})
}
