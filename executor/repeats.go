package executor

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/setting"
)

// A leak or a hanging dependency can fail too few calls to show in a function's error rate.
const (
	// Kills for memory are named from repeatedKills within killsWithin, because a slow leak needs many minutes for each.
	repeatedKills, killsWithin = 3, time.Hour
	// Timeouts are named from frequentTimeouts within timeoutsWithin, if they end one in timeoutShare of the calls.
	frequentTimeouts, timeoutsWithin, timeoutShare = 5, 5 * time.Minute, 100
	// minCalm is the shortest time without an incident that counts as a recovery.
	minCalm = time.Minute
)

// incidents remembers the latest failures of one kind. It is safe for concurrent use.
type incidents struct {
	mu     sync.Mutex
	latest []incident // guarded by mu; oldest first
}

type incident struct {
	at    time.Time
	calls uint64 // of the version, until then
}

// add records an incident, and keeps the last n.
func (s *incidents) add(n int, calls uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.latest = append(s.latest, incident{time.Now(), calls})
	s.latest = s.latest[max(0, len(s.latest)-n):]
}

// ongoing reports whether the last n incidents fell within a period, and the next is not overdue: twice their mean
// interval has not passed. It also returns the time and the calls that they spanned.
func (s *incidents) ongoing(n int, within time.Duration) (span time.Duration, calls uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.latest) < n {
		return 0, 0, false
	}
	first, last := s.latest[0], s.latest[n-1]
	span = last.at.Sub(first.at)
	calm := max(minCalm, 2*span/time.Duration(n-1))
	return span, max(last.calls, first.calls) - first.calls + 1, span <= within && time.Since(last.at) < calm
}

// repeatWarnings names the versions that keep running out of memory or time. A deploy ends the warning.
func (e *Executor) repeatWarnings() (errs []error) {
	for key, p := range *e.pools.Load() {
		if p.replaced.Load() {
			continue
		}
		spec := p.spec.Load()
		if span, _, ok := p.oomKills.ongoing(repeatedKills, killsWithin); ok {
			errs = append(errs, errdefs.WithRemedy(
				fmt.Errorf("%v keeps running out of memory: %d kills within %v, at its limit of %v",
					key, repeatedKills, span.Truncate(time.Second)+time.Second, setting.Bytes(e.limitsOf(spec).limit)),
				"look for a leak, or deploy with a higher --memory"))
		}
		if _, calls, ok := p.timeouts.ongoing(frequentTimeouts, timeoutsWithin); ok && calls <= frequentTimeouts*timeoutShare {
			errs = append(errs, errdefs.WithRemedy(
				fmt.Errorf("%v often times out: %d of %d recent calls", key, frequentTimeouts, max(calls, frequentTimeouts)),
				fmt.Sprintf("see `covey invocation list %s/%s --failed`, and check what it waits for, or raise --timeout (now %v)", key.App, key.Function, spec.Timeout)))
		}
	}
	slices.SortFunc(errs, func(a, b error) int { return strings.Compare(a.Error(), b.Error()) })
	return errs
}
