package state

import (
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// BudgetReached returns the highest threshold of its budget, in percent, that the app has
// reached in the month of now, or 0.
func (a *App) BudgetReached(now time.Time) uint32 {
	if now.UnixMilli() >= a.BudgetStatus.GetUntilUnixMs() {
		return 0
	}
	return a.BudgetStatus.GetPercent()
}

// putBudgetStatus refuses a status that was measured against other limits.
func (tx txn) putBudgetStatus(op *clusterpb.PutBudgetStatus) *clusterpb.Refusal {
	old := tx.App(AppName(op.GetApp()))
	if old == nil || old.Revision() != op.GetExpectedRevision() {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_CONFLICT, "the limits of app %q have changed", op.GetApp())
	}
	app := *old
	app.BudgetStatus = op.GetStatus()
	tx.setApp(&app)
	return nil
}

func sameBudget(a, b *clusterpb.Limits) bool {
	return a.GetBudgetCalls() == b.GetBudgetCalls() && a.GetBudgetGbSeconds() == b.GetBudgetGbSeconds()
}
