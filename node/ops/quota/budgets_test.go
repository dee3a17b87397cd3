package quota

import (
	"math"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

func TestEitherBudgetReachesAThreshold(t *testing.T) {
	t.Parallel()
	both := &clusterpb.Limits{BudgetCalls: 9, BudgetGbSeconds: 10}
	for _, tc := range []struct {
		name   string
		limits *clusterpb.Limits
		used   spending
		want   uint32
	}{
		{"no budget", nil, spending{1e9, 1e15}, 0},
		{"just below", both, spending{7, 8*1024*1000 - 1}, 0},
		{"calls", both, spending{8, 0}, 80},
		{"1 GiB for 8 s", both, spending{0, 8 * 1024 * 1000}, 80},
		{"the higher of two", both, spending{8, 10 * 1024 * 1000}, 100},
		{"largest budget", &clusterpb.Limits{BudgetGbSeconds: math.MaxUint32}, spending{0, 1e15}, 0},
	} {
		if got := tc.used.reached(tc.limits); got != tc.want {
			t.Errorf("%s: reached %d%%, want %d%%", tc.name, got, tc.want)
		}
	}
}

func TestBudgetMonthsAreInUTC(t *testing.T) {
	t.Parallel()
	from, until := monthOf(time.Date(2027, time.January, 1, 0, 30, 0, 0, time.FixedZone("", 3600)))
	if got := from.Format(time.RFC3339) + " " + until.Format(time.RFC3339); got != "2026-12-01T00:00:00Z 2027-01-01T00:00:00Z" {
		t.Errorf("the month is %s", got)
	}
}
