package dispatch

import (
	"math/rand/v2"
	"time"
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
	bound := r.Least
	for ; n > 0 && bound < r.Most; n-- {
		bound *= 2
	}
	return r.Least + jitter(min(bound, r.Most)-r.Least)
}

// idle is how long to wait after a call that did not start, for a message of that age.
func idle(age time.Duration) time.Duration {
	bound := min(max(age/2, idleLeast), idleMost)
	return bound/2 + jitter(bound/2)
}

func jitter(bound time.Duration) time.Duration {
	if bound <= 0 {
		return 0
	}
	return rand.N(bound)
}
