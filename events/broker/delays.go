package broker

import (
	"errors"
	"time"

	"github.com/covey-dev/covey/events/store"
)

// delays follows the store's index of delayed messages, so that each costs nothing until it is due.
type delays struct {
	store *store.Store
	// scanned is the position in that index, and next is when the next message becomes due, or 0.
	scanned store.DuePoint
	next    int64
}

// release calls due for each message that has become due.
func (d *delays) release(now time.Time, due func(store.DuePoint)) error {
	if d.next == 0 || d.next > now.UnixMilli() {
		return nil
	}
	found, err := d.store.Due(now.UnixMilli(), d.scanned, scanBudget)
	for _, p := range found {
		due(p)
		d.scanned = p
	}
	if len(found) == scanBudget {
		return err // next stays in the past, so the loop comes back after its other work
	}
	// A message added later with an earlier time is deliverable immediately, so this
	// scan can skip it.
	d.scanned = store.DuePoint{Ms: now.UnixMilli() + 1}
	return errors.Join(err, d.lookAhead())
}

// lookAhead finds when the next delayed message becomes due.
func (d *delays) lookAhead() error {
	next, ok, err := d.store.NextDue(d.scanned.Ms - 1) // NextDue excludes the given time
	d.next = 0
	if ok {
		d.next = next
	}
	return err
}

// releaseDelayed rescans the delayed messages that have become due.
func (l *leaseManager) releaseDelayed(now time.Time) {
	l.report(l.delays.release(now, func(p store.DuePoint) { l.rescan(l.queue(p.Queue), p.Seq) }))
}
