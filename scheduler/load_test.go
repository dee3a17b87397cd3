package scheduler

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/covey-dev/covey/internal/capacity"
)

func TestShouldStart(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for _, tc := range []struct {
		name string
		in   capacity.ScaleInput
		want bool
	}{
		{"empty queue", capacity.ScaleInput{Load: capacity.Load{Instances: 1, InFlight: 1}}, false},
		{"first call", capacity.ScaleInput{Load: capacity.Load{Queued: 1}}, true},
		{"the first start covers the second slot", capacity.ScaleInput{Load: capacity.Load{Queued: 2, Starting: 1, Concurrency: 2}}, false},
		{"a burst starts one each", capacity.ScaleInput{Load: capacity.Load{Queued: 3, Starting: 2}}, true},
		{"at the share", capacity.ScaleInput{Load: capacity.Load{Queued: 9, Instances: 1, Starting: 1, Max: 2}}, false},
		{"short calls wait", capacity.ScaleInput{Load: capacity.Load{Queued: 1, InFlight: 1, Instances: 1}, Service: ms, Cold: 5 * ms}, false},
		{"long calls do not", capacity.ScaleInput{Load: capacity.Load{Queued: 1, InFlight: 1, Instances: 1}, Service: 20 * ms, Cold: 5 * ms}, true},
		{"short calls in a long queue do not", capacity.ScaleInput{Load: capacity.Load{Queued: 20, InFlight: 1, Instances: 1}, Service: ms, Cold: 5 * ms}, true},
		{"many slots drain a queue", capacity.ScaleInput{Load: capacity.Load{Queued: 8, InFlight: 10, Instances: 10}, Service: ms, Cold: 8 * ms}, false},
		{"a few slots do not", capacity.ScaleInput{Load: capacity.Load{Queued: 8, InFlight: 2, Instances: 2}, Service: ms, Cold: 8 * ms}, true},
		{"short waits add up", capacity.ScaleInput{Load: capacity.Load{Queued: 1, InFlight: 1, Instances: 1}, Service: ms, Cold: 5 * ms, Lost: 5 * ms}, true},
		{"no CPU is left for another", capacity.ScaleInput{Load: capacity.Load{Queued: 20, InFlight: 1, Instances: 1}, Service: 20 * ms, Cold: 5 * ms, Overloaded: true}, false},
		{"the first starts all the same", capacity.ScaleInput{Load: capacity.Load{Queued: 1}, Overloaded: true}, true},
		{"no call has finished yet", capacity.ScaleInput{Load: capacity.Load{Queued: 1, InFlight: 8, Instances: 8}, Cold: 5 * ms}, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			if got := ShouldStart(tc.in); got != tc.want {
				t.Errorf("ShouldStart(%+v) = %v", tc.in, got)
			}
		})
	}
}

func TestBurstStartsWhatItNeedsAndNoMore(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(r *rapid.T) {
		in := capacity.ScaleInput{
			Load: capacity.Load{Max: rapid.IntRange(0, 20).Draw(r, "max"), Concurrency: rapid.IntRange(1, 8).Draw(r, "concurrency")},
		}
		calls := rapid.IntRange(1, 100).Draw(r, "calls")
		for in.Queued = 1; in.Queued <= calls; in.Queued++ {
			if ShouldStart(in) {
				in.Starting++
			}
		}
		want := (calls + in.Concurrency - 1) / in.Concurrency
		if in.Max > 0 {
			want = min(want, in.Max)
		}
		if in.Starting != want {
			r.Fatalf("%d calls started %d instances, want %d: %+v", calls, in.Starting, want, in)
		}
	})
}
