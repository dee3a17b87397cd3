package scale

import (
	"testing"
	"time"

	"github.com/covey-dev/covey/internal/capacity"
)

func TestNeed(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name           string
		calls          int
		gap, call, cpu time.Duration
		answered       bool // each call has ended before the next
		concurrency    int
		want           int
	}{
		{name: "a page", calls: 12, gap: ms / 2, call: 200 * ms, cpu: ms, want: 12},
		{name: "a page of short calls", calls: 12, call: 2 * ms, cpu: ms / 10, want: 2},
		{name: "a page that computes", calls: 12, call: 200 * ms, cpu: 200 * ms, want: 3},
		{name: "a page for shared instances", calls: 12, call: 200 * ms, cpu: ms, concurrency: 8, want: 2},
		{name: "a spike behind slow starts", calls: 1600, gap: 5 * ms, call: 100 * ms, cpu: ms, want: 21},
		{name: "one caller", calls: 100, gap: 100 * ms, call: 100 * ms, cpu: ms, answered: true, want: 1},
		{name: "a huge burst", calls: 5000, call: time.Second, cpu: ms, want: 32},
	} {
		var n Need
		now := time.Unix(0, 0)
		for i := range c.calls {
			present := i + 1
			if c.answered {
				present = 1
			}
			n.Arrive(now, present, c.call)
			now = now.Add(c.gap)
		}
		s := sample{ready: 1, concurrency: max(c.concurrency, 1)}
		cost := capacity.Cost{Call: c.call, CPU: c.cpu, Weight: float64(c.cpu) / float64(c.call)}
		if early := n.Take(s, capacity.Cost{}, 2); early != 1 {
			t.Errorf("%s: %d before any call has finished", c.name, early)
		}
		s.call = c.call
		if got, again := n.Take(s, cost, 2), n.Take(s, cost, 2); got != c.want || again != 0 {
			t.Errorf("%s: got %d and then %d, want %d and 0", c.name, got, again, c.want)
		}
	}
}
