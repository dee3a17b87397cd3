package dispatch

import (
	"math/rand/v2"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
)

// Bounds on the redelivery delay for a call that did not start. Such attempts are not
// counted, so the delay grows with the message's age instead.
const (
	minReleaseDelay = 500 * time.Millisecond
	maxReleaseDelay = time.Minute
)

// delay returns the backoff after the nth failed attempt. It is random between the
// minimum and a doubling upper bound, so messages that failed together are not retried
// together.
func (r *Retry) delay(n uint32) time.Duration {
	bound := backoff.Exponential(r.MinBackoff, r.MaxBackoff, int(n))
	return r.MinBackoff + rand.N(max(bound-r.MinBackoff, 1))
}

// releaseDelay returns the redelivery delay for a message of the given age whose call
// did not start.
func releaseDelay(age time.Duration) time.Duration {
	return backoff.Jitter(min(max(age/2, minReleaseDelay), maxReleaseDelay))
}
