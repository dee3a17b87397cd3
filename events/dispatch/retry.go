package dispatch

import (
	"math/rand/v2"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
)

// The pauses before a message is handed out again whose call did not start. They grow
// with its age, because such attempts are not counted.
const (
	idleLeast = 500 * time.Millisecond
	idleMost  = time.Minute
)

// pause is how long to wait after the n-th attempt failed: anything from the least pause to
// a bound that doubles, so that what failed together does not come back together.
func (r *Retry) pause(n uint32) time.Duration {
	bound := backoff.Exponential(r.Least, r.Most, int(n))
	return r.Least + rand.N(max(bound-r.Least, 1))
}

// idle is how long to wait after a call that did not start, for a message of that age.
func idle(age time.Duration) time.Duration {
	return backoff.Jitter(min(max(age/2, idleLeast), idleMost))
}
