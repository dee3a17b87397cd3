package scale

import (
	"testing"
	"time"
)

const ms = time.Millisecond

// These are the situations that real programs have met, and that the simulator's table lacks.
func TestStarts(t *testing.T) {
	t.Parallel()
	idle := CPU{Share: 2, Busy: 1}
	for _, c := range []struct {
		name   string
		sample Sample
		want   int
	}{
		{"a spike waits for the first shared instance", Sample{Starting: 1, Concurrency: 4000, Queued: 900, Oldest: 900 * ms, CPU: idle}, 0},
		{"a burst meets a blocked instance", Sample{Ready: 1, Concurrency: 64, Running: 2, Queued: 40, Oldest: 10 * ms, CPU: idle}, 1},
		{"a window is about to reopen", Sample{Ready: 1, Concurrency: 64, Running: 62, Queued: 2, Oldest: 50 * ms, Call: 100 * ms, CPU: idle}, 0},
		{"one quick event waits", Sample{Ready: 1, Concurrency: 1, Running: 1, Queued: 1, Events: true, Call: 2 * ms, CPU: idle}, 1},
		{"a few of many sleeping processes have woken up", Sample{Ready: 80, Concurrency: 1, Running: 80, Queued: 200, CPU: CPU{Share: 2, Busy: 80, Each: 0.05}}, 2},
	} {
		c.sample.Warm, c.sample.Start = time.Minute, time.Second
		if got := Starts(c.sample); got != c.want {
			t.Errorf("%s: %d starts, want %d", c.name, got, c.want)
		}
	}
}

func TestOfferKeepsCallsOnlyWhileTheInstanceCanCatchUp(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		sample  Sample
		slots   int
		ignored float64
	}{
		{"is starting", Sample{Queued: 500, Oldest: 500 * ms}, 1000, 0},
		{"is slow to start", Sample{Queued: 500, Oldest: time.Second}, 1, 0},
		{"is warming up", Sample{Ready: 1, Warm: time.Second, Running: 100, Queued: 500, Oldest: 500 * ms}, 1000, 3},
		{"nearly keeps up as it warms up", Sample{Ready: 1, Warm: 4 * time.Second, Running: 1800, Queued: 900, Call: 2 * time.Second, Oldest: 3 * time.Second}, 1000, 3},
		{"is far behind as it warms up", Sample{Ready: 1, Warm: 3 * time.Second, Running: 30, Queued: 900, Call: 100 * ms, Oldest: time.Second}, 30, 0},
		{"has fallen behind", Sample{Ready: 1, Warm: time.Minute, Running: 100, Queued: 500, Oldest: 500 * ms}, 100, 0},
		{"computes", Sample{Ready: 1, Warm: time.Minute, Running: 3}, 1000, 0},
		{"computes while a burst arrives", Sample{Ready: 1, Warm: time.Minute, Running: 3, Queued: 60, Call: 50 * ms}, 3, 0},
	} {
		c.sample.Concurrency, c.sample.CPU = 1000, CPU{Share: 2, Busy: c.sample.Ready, Each: 3}
		if slots, ignored := c.sample.Offer(); slots != c.slots || ignored != c.ignored {
			t.Errorf("an instance that %s offers %d slots and hides a demand of %v", c.name, slots, ignored)
		}
	}
}
