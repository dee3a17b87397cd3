package dispatch

import (
	"testing"
	"time"
)

func TestBackoffGrowsWithinBounds(t *testing.T) {
	t.Parallel()
	r := Retry{MinBackoff: time.Second, MaxBackoff: 5 * time.Second}
	for n, limit := range []time.Duration{1: 2 * time.Second, 2: 4 * time.Second, 3: 5 * time.Second, 50: 5 * time.Second} {
		if limit == 0 {
			continue
		}
		var longest time.Duration
		for range 1000 {
			p := r.delay(uint32(n))
			if p < r.MinBackoff || p > limit {
				t.Fatalf("backoff %v after failure %d, want %v to %v", p, n, r.MinBackoff, limit)
			}
			longest = max(longest, p)
		}
		if longest < limit*3/4 {
			t.Errorf("after failure %d, the longest of 1000 backoffs was %v; the bound is %v", n, longest, limit)
		}
	}
	same := Retry{MinBackoff: time.Second, MaxBackoff: time.Second}
	if p := same.delay(1); p != time.Second {
		t.Errorf("backoff %v, want the fixed value", p)
	}
}
