package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
)

const (
	// expiryInterval is how often the leader checks for expired items.
	expiryInterval = time.Second
	// cleanupEvery is the number of intervals between scans of all queues and streams.
	cleanupEvery = 10
	// trimChunk is the number of records that one transaction trims, and maxTrims is
	// the number of transactions per scan.
	trimChunk, maxTrims = 10_000, 100
)

// maintain expires items and trims streams until ctx is done.
func (l *leader) maintain(ctx context.Context) {
	tick := time.NewTicker(expiryInterval)
	defer tick.Stop()
	for n := 1; ; n++ {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		err := l.expireItems(ctx)
		urgent := l.cfg.almostFull != nil && l.cfg.almostFull() // expired records must not cause refusals
		if err == nil && (urgent || n%cleanupEvery == 0) {
			err = l.cleanUp(ctx)
		}
		if err != nil && ctx.Err() == nil {
			l.cfg.log.Warn().Err(err).Msg("event cleanup failed")
		}
	}
}

// expireItems commits empty transactions, which advance the store's clock and so
// trigger expiry.
func (l *leader) expireItems(ctx context.Context) error {
	for expired := false; ctx.Err() == nil; expired = true {
		ms, ok, err := l.store.NextExpiry()
		if err != nil {
			return err
		}
		now := l.cfg.clock.Now().UnixMilli()
		if !ok || ms > now {
			if expired {
				// Expired items may have emitted records to any stream.
				l.notifier.notifyAll()
				l.fanout.notifyAll()
			}
			return nil
		}
		if _, err := l.writer.commit(ctx, &eventspb.Txn{}); err != nil {
			return err
		}
	}
	return nil
}

// sweep commits empty transactions until the store has deleted the data that was discarded before the call.
func (l *leader) sweep(ctx context.Context) error {
	next, last, err := l.store.Garbage()
	for err == nil && next != 0 && next <= last {
		if _, err := l.writer.commit(ctx, &eventspb.Txn{}); err != nil {
			return err
		}
		next, _, err = l.store.Garbage()
	}
	return err
}

// cleanUp trims streams and saves the replicated clock, so that a restart loses little
// of the time that an idle group has run.
func (l *leader) cleanUp(ctx context.Context) error {
	l.fanout.flushCursors()
	now := l.cfg.clock.Now()
	all, err := l.store.Inspect("", now.UnixMilli())
	if err != nil {
		return err
	}
	_, aging, err := l.store.NextExpiry()
	if err != nil {
		return err
	}
	trims, postponed := l.confirmedTrims(ctx, all.GetStreams(), now)
	for _, s := range all.GetStreams() {
		aging = aging || s.GetFirst() != 0
	}
	for _, q := range all.GetQueues() {
		aging = aging || q.GetReady()+q.GetDelayed() > 0
	}
	if aging && len(trims) == 0 {
		trims = append(trims, &eventspb.Txn{})
	}
	_, err = l.writer.commit(ctx, trims...)
	return errors.Join(postponed, err)
}

// confirmedTrims returns the trims that the current policies allow. This node may not have
// learned of a longer retention, so it catches up before it deletes anything.
func (l *leader) confirmedTrims(ctx context.Context, streams []*eventspb.StreamInfo, now time.Time) ([]*eventspb.Txn, error) {
	trims, err := l.trims(streams, now)
	if len(trims) == 0 || l.cfg.refreshPolicies == nil {
		return trims, err
	}
	if err := l.cfg.refreshPolicies(ctx); err != nil {
		return nil, fmt.Errorf("confirm the retention of streams: %w", err)
	}
	return l.trims(streams, now)
}

// trims returns the transactions that delete expired records, by the policies that this node knows.
func (l *leader) trims(streams []*eventspb.StreamInfo, now time.Time) (trims []*eventspb.Txn, _ error) {
	for _, s := range streams {
		before, err := l.trimBefore(s, now)
		if err != nil {
			return nil, err
		}
		for first := s.GetFirst(); first != 0 && first < before && len(trims) < maxTrims; first += trimChunk {
			trim := &eventspb.Trim{Stream: s.GetStream(), Before: before}
			trims = append(trims, &eventspb.Txn{Trims: []*eventspb.Trim{trim}})
		}
	}
	return trims, nil
}

// trimBefore returns the position before which a stream's records can be deleted.
func (l *leader) trimBefore(s *eventspb.StreamInfo, now time.Time) (uint64, error) {
	policy := l.cfg.policy(s.GetStream())
	if policy.Unknown || s.GetFirst() == 0 {
		return 0, nil
	}
	before := s.GetLast() + 1
	if policy.Retention > 0 {
		at, err := l.store.PositionAt(s.GetStream(), store.Moment{ClockMs: now.Add(-policy.Retention).UnixMilli()})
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
