package broker

import (
	"maps"
	"sync"
	"time"

	"github.com/covey-dev/covey/events"
)

// This file finds the calls whose outcomes may wait for others, and share their commit. See Delivery.unhurried.

// awaitedFor is how long an app's calls count as awaited after a request has waited for one. Such a request
// arrives about when its call ends, so it is too late to hurry that call.
const awaitedFor = time.Minute

// awaitedApps remembers when a request last waited for a call of each app. Its zero value is ready for concurrent use.
type awaitedApps struct {
	mu      sync.Mutex
	at      map[string]time.Time
	sweptAt time.Time
}

func (a *awaitedApps) note(app string, now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.at == nil {
		a.at = map[string]time.Time{}
	}
	a.at[app] = now
	if now.Sub(a.sweptAt) > awaitedFor {
		a.sweptAt = now
		maps.DeleteFunc(a.at, func(_ string, at time.Time) bool { return now.Sub(at) > awaitedFor })
	}
}

func (a *awaitedApps) has(app string, now time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	at, ok := a.at[app]
	return ok && now.Sub(at) <= awaitedFor
}

// unhurried reports whether the call that is being leased holds up neither another call nor a request.
func (l *leaseManager) unhurried(q *queueState, now time.Time) bool {
	if q.mayHaveMessages() || q.limitedLines > 0 || q.barrier != 0 {
		return false
	}
	kind, app, _, _ := events.Split(q.name)
	return kind == events.KindAsync && !l.awaited.has(app, now)
}
