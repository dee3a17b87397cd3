package broker

import (
	"context"
	"slices"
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
	// maxAccountFeed limits the records that one step examines for all subscriptions of an account.
	maxAccountFeed = 16 * maxFeed
	// maxPages limits the reads that a step keeps in memory.
	maxPages = 16
	// maxSkipped is how many filtered-out records a subscription may skip before its
	// cursor is committed.
	maxSkipped = 1000
	// feedBackoff is the delay after a failed step, and for a subscription that waits for room.
	feedBackoff = 200 * time.Millisecond
)

// AccountFunc returns the account that pays for an app, and whether it has no room for more accepted
// work. It must not block.
type AccountFunc func(app string) (account string, full bool)

// fanout copies stream records to subscribed queues, filtered by each queue's policy.
type fanout struct {
	store   *store.Store
	policy  func(queue string) events.Policy
	account AccountFunc // may be nil
	writer  *writer
	report  func(error)
	wake    chan struct{} // capacity 1

	mu      sync.Mutex
	streams map[string]bool // streams that may have new records
	all     bool
	flush   bool // commit the positions in skipped

	// skipped holds the uncommitted progress of subscriptions that accepted no records.
	// It is owned by run.
	skipped map[subscriptionKey]skippedRange
	// retry is not nil while a subscription waits for room. It is owned by run.
	retry <-chan time.Time
}

// feedShare is an account's part of a step.
type feedShare struct {
	full   bool
	behind int // the subscriptions that have records to examine
}

// records returns how many records each subscription may examine.
func (s *feedShare) records() int { return min(max(maxAccountFeed/s.behind, 1), maxFeed) }

// subscriptionKey identifies a subscription.
type subscriptionKey struct{ stream, queue string }

// skippedRange runs from a subscription's committed position to its in-memory one. A
// replay invalidates it by changing the committed position.
type skippedRange struct{ from, to uint64 }

func newFanout(l *leader) *fanout {
	return &fanout{
		store: l.store, policy: l.cfg.policy, account: l.cfg.account, writer: l.writer, report: l.leases.report,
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
	f.all = true
	f.flush = true
	f.mu.Unlock()
	wake.Up(f.wake)
}

// run feeds subscriptions until ctx is done.
func (f *fanout) run(ctx context.Context) {
	for {
		f.mu.Lock()
		streams := f.streams
		all := f.all
		flush := f.flush
		f.streams = make(map[string]bool)
		f.all = false
		f.flush = false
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
		case <-f.retry:
			f.retry = nil
			f.notifyAll()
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
	subscriptions = slices.DeleteFunc(subscriptions, func(s store.Subscription) bool { return s.Position >= s.Last })
	read := f.reader()
	shares := f.shares(subscriptions)
	var txns []*eventspb.Txn
	for _, s := range subscriptions {
		if !wanted(s.Stream) {
			continue
		}
		feed, err := f.feed(s, shares[appOf(s)], read)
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

func appOf(s store.Subscription) string {
	_, app, _, _ := events.Split(s.Queue)
	return app
}

// shares returns the share of each subscription's app.
func (f *fanout) shares(subscriptions []store.Subscription) map[string]*feedShare {
	byApp := map[string]*feedShare{}
	byAccount := map[string]*feedShare{}
	for _, s := range subscriptions {
		app := appOf(s)
		if byApp[app] == nil {
			account := app
			full := false
			if f.account != nil {
				account, full = f.account(app)
			}
			if byAccount[account] == nil {
				byAccount[account] = &feedShare{full: full}
			}
			byApp[app] = byAccount[account]
		}
		byApp[app].behind++
	}
	return byApp
}

// readFunc returns up to limit records, and the position to resume from.
type readFunc func(stream string, from uint64, limit int) ([]*eventspb.Record, uint64, error)

// reader returns a caching read function, so subscriptions at the same position share
// one read.
func (f *fanout) reader() readFunc {
	type place struct {
		stream string
		from   uint64
		limit  int
	}
	type page struct {
		records []*eventspb.Record
		next    uint64
	}
	pages := make(map[place]page)
	return func(stream string, from uint64, limit int) ([]*eventspb.Record, uint64, error) {
		at := place{stream, from, limit}
		if p, ok := pages[at]; ok {
			return p.records, p.next, nil
		}
		if len(pages) >= maxPages {
			clear(pages)
		}
		records, next, err := f.store.Records(stream, from, limit, maxFeedBytes)
		if err == nil {
			pages[at] = page{records, next}
		}
		return records, next, err
	}
}

// feed returns a subscription's next Feed, or nil if there is nothing to do.
func (f *fanout) feed(s store.Subscription, share *feedShare, read readFunc) (*eventspb.Feed, error) {
	from := s.Position
	if p := f.skipped[subscriptionKey{s.Stream, s.Queue}]; p.from == from && p.to > from {
		from = p.to
	}
	policy := f.policy(s.Queue)
	if policy.Unknown {
		return nil, nil
	}
	// A short queue is fed even without room, because its stream cannot shrink before that.
	if share.full {
		length, err := f.store.Length(s.Queue)
		if err != nil {
			return nil, err
		}
		if length >= uint64(share.records()) {
			if f.retry == nil {
				f.retry = time.After(feedBackoff)
			}
			return nil, nil
		}
	}
	records, next, err := read(s.Stream, from+1, share.records())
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
