package broker

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/wake"
)

// dateCheck limits the leader's sleep before a timer, because the date can jump meanwhile.
const dateCheck = time.Second

// timers interrupts the leader's sleep for a timer that is earlier than all others.
type timers struct {
	next  atomic.Int64 // the date that the leader waits for, in Unix milliseconds
	armed chan struct{}
}

func (t *timers) observe(txn *eventspb.Txn) {
	for _, p := range txn.GetPuts() {
		if p.GetTimer() != nil && p.GetTimer().GetUnixMs() < t.next.Load() {
			wake.Up(t.armed)
		}
	}
}

// fireTimers fires the timers of items at their dates, until ctx is done.
func (l *leader) fireTimers(ctx context.Context) {
	for l.cfg.dates != nil {
		pause, err := l.fireDue(ctx)
		if err != nil && ctx.Err() == nil {
			l.cfg.log.Warn().Err(err).Msg("failed to fire timers")
		}
		if !backoff.SleepOrWake(ctx, pause, l.timers.armed) {
			return
		}
	}
}

// fireDue fires one batch of timers if any is due, and returns how long to sleep.
func (l *leader) fireDue(ctx context.Context) (pause time.Duration, err error) {
	l.timers.next.Store(math.MaxInt64) // before the read, so that no new timer is missed
	next, ok, err := l.store.NextTimer()
	now, confirmed := l.cfg.dates()
	switch {
	case err != nil, ok && !confirmed:
		return dateCheck, err
	case !ok:
		return time.Hour, nil
	case next > now.UnixMilli():
		l.timers.next.Store(next)
		return min(time.UnixMilli(next).Sub(now), dateCheck), nil
	}
	if _, err := l.writer.commit(ctx, &eventspb.Txn{FireUnixMs: now.UnixMilli()}); err != nil {
		return dateCheck, err
	}
	return 0, nil
}
