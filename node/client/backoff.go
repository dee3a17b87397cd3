package client

import (
	"context"
	"math/rand/v2"
	"time"
)

// backoff returns the delay before retry n, counting from zero: initial doubled n times, capped
// at limit, with jitter. This module cannot import the daemon's internal/backoff.
func backoff(initial, limit time.Duration, n int) time.Duration {
	delay := limit
	if initial <= limit>>n { // shifting initial instead could overflow
		delay = initial << n
	}
	return delay/2 + rand.N(delay/2+1)
}

// sleep waits for d. It returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
