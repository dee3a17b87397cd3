package broker

import (
	"context"
	"time"

	"github.com/covey-dev/covey/events/eventspb"
)

const (
	// expiryTick is how late items may expire.
	expiryTick = time.Second
	// tidyTicks is how many of them pass between two looks at all queues and streams.
	tidyTicks = 10
	// trimChunk is how many records one transaction trims, and trimMax how many
	// transactions there are in one go.
	trimChunk, trimMax = 10_000, 100
	// sweepMax is how many messages of a queue are looked at for some whose time is over.
	sweepMax = 100
)

// keepUp does what nobody asks for: items and messages expire, streams are trimmed. It
// ends with ctx.
func (l *leader) keepUp(ctx context.Context) {
	tick := time.NewTicker(expiryTick)
	defer tick.Stop()
	for n := 1; ; n++ {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		err := l.expireItems(ctx)
		if err == nil && n%tidyTicks == 0 {
			err = l.tidy(ctx)
		}
		if err != nil && ctx.Err() == nil {
			l.cfg.log.Warn().Err(err).Msg("events not tidied up")
		}
	}
}

// expireItems commits empty transactions, whose time makes the state drop what is over.
func (l *leader) expireItems(ctx context.Context) error {
	for expired := false; ctx.Err() == nil; expired = true {
		ms, ok, err := l.machine.NextExpiry()
		if err != nil {
			return err
		}
		now := l.cfg.clock.Now().UnixMilli()
		if !ok || ms > now {
			if expired {
				// Items may have told a stream, and nobody knows which.
				l.notifier.ringAll()
				l.fanout.notifyAll()
			}
			return nil
		}
		if _, err := l.writer.commit(ctx, &eventspb.Txn{TimeUnixMs: now}); err != nil {
			return err
		}
	}
	return nil
}

// tidy trims streams, and finds messages that expired in queues that nobody works off.
func (l *leader) tidy(ctx context.Context) error {
	l.fanout.writeDown()
	now := l.cfg.clock.Now()
	all, err := l.machine.Inspect("", now.UnixMilli())
	if err != nil {
		return err
	}
	var trims []*eventspb.Txn
	for _, s := range all.GetStreams() {
		before, err := l.trimBefore(s, now)
		if err != nil {
			return err
		}
		for first := s.GetFirst(); first != 0 && first < before && len(trims) < trimMax; first += trimChunk {
			trim := &eventspb.Trim{Stream: s.GetStream(), Before: before}
			trims = append(trims, &eventspb.Txn{Trims: []*eventspb.Trim{trim}, TimeUnixMs: now.UnixMilli()})
		}
	}
	for _, q := range all.GetQueues() {
		if q.GetReady() > 0 {
			l.leases.post(func() { l.leases.sweep(q.GetQueue()) })
		}
	}
	_, err = l.writer.commit(ctx, trims...)
	return err
}

// trimBefore returns the position before which nobody needs a stream's records.
func (l *leader) trimBefore(s *eventspb.StreamInfo, now time.Time) (uint64, error) {
	policy := l.cfg.policy(s.GetStream())
	if policy.Unknown || s.GetFirst() == 0 {
		return 0, nil
	}
	before := s.GetLast() + 1
	if policy.Retention > 0 {
		at, err := l.machine.PositionAt(s.GetStream(), now.Add(-policy.Retention).UnixMilli())
		if err != nil {
			return 0, err
		}
		before = at
	}
	for _, c := range s.GetCursors() {
		before = min(before, c.GetPosition()+1)
	}
	return before, nil
}

// sweep makes dead letters of the oldest messages whose time is over.
func (l *leases) sweep(queue string) {
	found, err := l.machine.Waiting(queue, 0, sweepMax)
	l.report(err)
	q, now := l.line(queue), l.now().UnixMilli()
	for _, s := range found {
		if e := s.GetMessage().GetExpiresUnixMs(); e != 0 && e <= now && q.claims[s.GetSeq()] == nil && (l.open || s.GetSeq() > q.old) {
			q.forget(s.GetSeq())
			l.deadLetter(q, s)
		}
	}
}
