package broker

import (
	"context"
	"errors"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
)

const (
	// reclaimEvery is the least time between looks at the store while the disk has room.
	reclaimEvery = 5 * time.Second
	// spareBytes is the unused space that a store may always keep, so that a busy queue reuses its pages.
	spareBytes = 16 << 20
	// reclaimRest is how many times longer than its last batch a scan leaves the store to others.
	reclaimRest = 4
)

// reclaimLoop frees the disk space of deleted data until ctx is done.
func (b *Broker) reclaimLoop(ctx context.Context) {
	due := time.Now().Add(reclaimEvery)
	for backoff.Tick(ctx, time.Second) {
		start := time.Now()
		tight := b.group.NeedsSpace()
		if !tight && start.Before(due) {
			continue
		}
		err := b.reclaim(ctx, tight)
		// A file system with large blocks may free little, and must not be scanned all the time.
		due = start.Add(max(reclaimEvery, 10*time.Since(start)))
		if errors.Is(err, errors.ErrUnsupported) {
			b.log.Info().Msg("the file system cannot punch holes, so the space of deleted events is only reused")
			return
		}
		if err != nil && ctx.Err() == nil {
			b.log.Warn().Err(err).Msg("failed to free the space of deleted events")
			backoff.Sleep(ctx, time.Minute)
		}
	}
}

// reclaim scans the store if that is worth it. tight means that the disk is nearly full.
func (b *Broker) reclaim(ctx context.Context, tight bool) error {
	used, unused, err := b.store.Space()
	if err != nil || unused < tolerated(used, tight) {
		return err
	}
	// The log holds the deleted data too, and a new member would replay all of it.
	var compacting error
	if unused >= spareBytes {
		compacting = b.group.Compact(ctx) // may fail on a full disk, where the scan matters most
	}
	batch := time.Now()
	return errors.Join(compacting, b.store.Reclaim(func() bool {
		rested := backoff.Sleep(ctx, min(reclaimRest*time.Since(batch), time.Second))
		batch = time.Now()
		return rested
	}))
}

// tolerated returns how much unused space is not worth a scan, which reads the whole store.
func tolerated(used int64, tight bool) int64 {
	if tight {
		return max(1<<20, used/1000)
	}
	return max(spareBytes, used/8)
}
