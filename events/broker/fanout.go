package broker

import (
	"context"
	"sync"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/wake"
)

const (
	// maxFeed and maxFeedBytes limit the records examined in one step.
	maxFeed, maxFeedBytes = 512, 512 << 10
	// maxSkipped is how many filtered-out records a subscription may skip before its
	// cursor is committed.
	maxSkipped = 1000
	// feedBackoff is the delay after a failed step.
	feedBackoff = 200 * time.Millisecond
)

// fanout copies stream records to subscribed queues, filtered by each queue's policy.
type fanout struct {
	store  *store.Store
	policy func(queue string) events.Policy
	writer *writer
	report func(error)
	wake   chan struct{} // capacity 1

	mu      sync.Mutex
	streams map[string]bool // streams that may have new records
	all     bool
	flush   bool // commit the positions in skipped

	// skipped holds the uncommitted progress of subscriptions that accepted no records.
	// It is owned by run.
	skipped map[subscriptionKey]skippedRange
}

// subscriptionKey identifies a subscription.
type subscriptionKey struct{ stream, queue string }

// skippedRange runs from a subscription's committed position to its in-memory one. A
// replay invalidates it by changing the committed position.
type skippedRange struct{ from, to uint64 }

func newFanout(l *leader) *fanout {
	return &fanout{
		store: l.store, policy: l.cfg.policy, writer: l.writer, report: l.leases.report,
		wake: make(chan struct{}, 1), streams: make(map[string]bool), all: true, skipped: make(map[subscriptionKey]skippedRange),
	}
}

// notify signals that a stream has new records.
func (f *fanout) notify(stream string) {
	f.mu.Lock()
	f.streams[stream] = true
	f.mu.Unlock()
	wake.Up(f.wake)
}

func (f *fanout) notifyAll() {
	f.mu.Lock()
	f.all = true
	f.mu.Unlock()
	wake.Up(f.wake)
}

// flushCursors requests a commit of the in-memory positions, so that streams can be
// trimmed.
func (f *fanout) flushCursors() {
	f.mu.Lock()
	f.all, f.flush = true, true
	f.mu.Unlock()
	wake.Up(f.wake)
}

// run feeds subscriptions until ctx is done.
func (f *fanout) run(ctx context.Context) {
	for {
		f.mu.Lock()
		streams, all, flush := f.streams, f.all, f.flush
		f.streams, f.all, f.flush = make(map[string]bool), false, false
		f.mu.Unlock()
		if len(streams) > 0 || all {
			if err := f.step(ctx, func(stream string) bool { return all || streams[stream] }, flush); err != nil {
				if ctx.Err() != nil {
					return
				}
				f.report(err)
				f.notifyAll()
				backoff.Sleep(ctx, feedBackoff)
			}
		}
		select {
		case <-f.wake:
		case <-ctx.Done():
			return
		}
	}
}

// step advances each subscription of the selected streams by one batch, and schedules
// another step if records remain.
func (f *fanout) step(ctx context.Context, wanted func(stream string) bool, flush bool) error {
	subscriptions, err := f.store.Subscriptions()
	if err != nil {
		return err
	}
	read := f.reader()
	var txns []*eventspb.Txn
	for _, s := range subscriptions {
		if !wanted(s.Stream) {
			continue
		}
		feed, err := f.feed(s, read)
		if err != nil {
			return err
		}
		if feed == nil {
			continue
		}
		if feed.GetTo() < s.Last {
			f.notify(s.Stream)
		}
		key := subscriptionKey{s.Stream, s.Queue}
		if len(feed.GetAccepted()) == 0 && !flush && feed.GetTo() < s.Position+maxSkipped {
			f.skipped[key] = skippedRange{s.Position, feed.GetTo()}
			continue
		}
		delete(f.skipped, key)
		txns = append(txns, &eventspb.Txn{Feeds: []*eventspb.Feed{feed}})
	}
	_, err = f.writer.commit(ctx, txns...)
	return err
}

// reader returns a caching read function, so subscriptions at the same position share
// one read.
func (f *fanout) reader() func(stream string, from uint64) ([]*eventspb.Record, uint64, error) {
	type place struct {
		stream string
		from   uint64
	}
	type page struct {
		records []*eventspb.Record
		next    uint64
	}
	pages := make(map[place]page)
	return func(stream string, from uint64) ([]*eventspb.Record, uint64, error) {
		at := place{stream, from}
		if p, ok := pages[at]; ok {
			return p.records, p.next, nil
		}
		records, next, err := f.store.Records(stream, from, maxFeed, maxFeedBytes)
		if err == nil {
			pages[at] = page{records, next}
		}
		return records, next, err
	}
}

// feed returns a subscription's next Feed, or nil if there is nothing to do.
func (f *fanout) feed(s store.Subscription, read func(string, uint64) ([]*eventspb.Record, uint64, error)) (*eventspb.Feed, error) {
	from := s.Position
	if p := f.skipped[subscriptionKey{s.Stream, s.Queue}]; p.from == from && p.to > from {
		from = p.to
	}
	policy := f.policy(s.Queue)
	if from >= s.Last && from == s.Position || policy.Unknown {
		return nil, nil
	}
	records, next, err := read(s.Stream, from+1)
	if err != nil || next <= s.Position+1 {
		return nil, err
	}
	feed := &eventspb.Feed{Stream: s.Stream, Queue: s.Queue, From: s.Position, To: next - 1}
	for _, r := range records {
		if policy.Accept == nil || policy.Accept(r.GetMessage()) {
			feed.Accepted = append(feed.Accepted, r.GetPosition())
		}
	}
	return feed, nil
}
