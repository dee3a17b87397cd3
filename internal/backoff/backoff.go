// Package backoff provides capped exponential backoff and a sleep that a context can interrupt.
package backoff

import (
	"context"
	"math/rand/v2"
	"time"
)

// Backoff paces one retry loop. It is not safe for concurrent use.
type Backoff struct {
	initial, limit time.Duration
	retries        int
}

// New returns a Backoff whose delay doubles from initial up to limit.
func New(initial, limit time.Duration) Backoff { return Backoff{initial: initial, limit: limit} }

// Next returns the next delay, with jitter.
func (b *Backoff) Next() time.Duration {
	b.retries++
	return Delay(b.initial, b.limit, b.retries-1)
}

// Wait sleeps for the next delay. It returns false if ctx ends first.
func (b *Backoff) Wait(ctx context.Context) bool { return Sleep(ctx, b.Next()) }

// Reset returns to the initial delay. Call it after a success.
func (b *Backoff) Reset() { b.retries = 0 }

// Delay returns the delay before retry n, counting from zero, with jitter.
func Delay(initial, limit time.Duration, n int) time.Duration {
	return Jitter(Exponential(initial, limit, n))
}

// Exponential returns initial doubled n times, capped at limit. It never overflows.
func Exponential(initial, limit time.Duration, n int) time.Duration {
	n = max(n, 0)
	if initial > limit>>n {
		return limit
	}
	return initial << n
}

// Jitter returns a random duration between d/2 and d, so that callers that failed together
// do not retry together. d must not be negative.
func Jitter(d time.Duration) time.Duration { return d/2 + rand.N(d/2+1) }

// Sleep waits for d. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool { return SleepOrWake(ctx, d, nil) }

// SleepOrWake is like Sleep, but returns true early when it receives from wake.
func SleepOrWake(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	select {
	case <-time.After(d):
	case <-wake:
	case <-ctx.Done():
		return false
	}
	return true
}

// Tick waits for [UntilTick]. It returns false if ctx ends first.
func Tick(ctx context.Context, period time.Duration) bool { return Sleep(ctx, UntilTick(period)) }

// UntilTick returns the time until the clock shows a multiple of period, which is between a half and one
// and a half periods. period must be positive.
//
// Loops that wait like this wake the process together (timer coalescing), and a wake-up costs far more than a
// check that finds nothing to do. Do not use it for regular requests, which all nodes would send at once.
func UntilTick(period time.Duration) time.Duration {
	now := time.Now()
	return now.Add(period).Round(period).Sub(now)
}
