package state

import (
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

func TestBudgetStatusLastsUntilTheBudgetOrTheMonthChanges(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	end := time.Date(2027, time.February, 1, 0, 0, 0, 0, time.UTC)
	limit := func(limits *clusterpb.Limits) {
		l.ok(&clusterpb.Command{Op: &clusterpb.Command_PutLimits{PutLimits: &clusterpb.PutLimits{App: "shop", Limits: limits}}})
	}
	status := func(revision uint64) *clusterpb.Command {
		return &clusterpb.Command{Op: &clusterpb.Command_PutBudgetStatus{PutBudgetStatus: &clusterpb.PutBudgetStatus{
			App: "shop", ExpectedRevision: revision, Status: &clusterpb.BudgetStatus{UntilUnixMs: end.UnixMilli(), Percent: 100},
		}}}
	}
	want := func(when string, at time.Time, percent uint32) {
		t.Helper()
		if got := appFromPB(l.view().App("shop").toPB()).BudgetReached(at); got != percent {
			t.Errorf("%s: reached %d%%, want %d%%", when, got, percent)
		}
	}
	l.no(status(1), clusterpb.RefusalCode_REFUSAL_CODE_CONFLICT, "have changed")
	limit(&clusterpb.Limits{BudgetCalls: 10})
	measured := l.view().App("shop").Revision()
	l.ok(status(measured))
	limit(&clusterpb.Limits{BudgetCalls: 10, BudgetStop: true})
	want("with the same budget", end.Add(-time.Second), 100)
	want("in the next month", end, 0)
	limit(&clusterpb.Limits{BudgetCalls: 20})
	l.no(status(measured), clusterpb.RefusalCode_REFUSAL_CODE_CONFLICT, "have changed")
	want("with a new budget", end.Add(-time.Second), 0)
}
