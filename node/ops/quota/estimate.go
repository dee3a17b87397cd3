package quota

import (
	"context"
	"time"
)

// Estimate returns about how many bytes an app's account uses, and its quota. It answers from the last
// measurement and this node's writes since then, and renews the measurement in the background.
func (q *Quotas) Estimate(app string) (used, limit uint64) {
	account := q.accountOf(app)
	limit = q.Limit(account)
	q.mu.Lock()
	defer q.mu.Unlock()
	a := q.accountLocked(account)
	if time.Since(a.measured) > maxAge {
		q.beginMeasureLocked(context.Background(), account, 0)
	}
	return a.used(), limit
}
