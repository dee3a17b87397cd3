package async

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
)

// maxScan is how many messages of a queue one page reads.
const maxScan = 10 * MaxList

// MaxList is the maximum number of calls that List returns.
const MaxList = 1000

// Query selects calls.
type Query struct {
	// Function selects one function; empty means all.
	Function string
	// Since omits finished calls that were accepted earlier. The time is taken from the
	// ID, so calls with caller-chosen IDs may be omitted too.
	Since time.Time
	// Limit is the number of calls to return, at most MaxList.
	Limit int
	// Jobs selects only jobs, and Running only running calls.
	Jobs, Running bool
	// Marker is the Next of the previous page.
	Marker string
}

func (q *Query) selects(function string, job bool) bool {
	named := q.Function == "" || q.Function == function
	return named && (job || !q.Jobs)
}

// Listing is a page of calls.
type Listing struct {
	Calls []Status
	// More is set if there are, or may be, further calls. Next is then the marker of their page, unless
	// they are running calls behind a long backlog.
	More bool
	Next string
}

// marker is a place in the order of List. Its part is an index into the kinds of queues, and the finished calls follow those.
type marker struct {
	part int
	// name is that of a queue, or the ID of a finished call.
	name string
	seq  uint64
}

func (m marker) String() string {
	return fmt.Sprintf("%d-%d-%s", m.part, m.seq, url.PathEscape(m.name))
}

func parseMarker(text string) (m marker, err error) {
	if text == "" {
		return m, nil
	}
	if _, err = fmt.Sscanf(text, "%d-%d-%s", &m.part, &m.seq, &m.name); err == nil {
		m.name, err = url.PathUnescape(m.name)
	}
	if err != nil {
		return m, fmt.Errorf("%w: %.100q is not the marker of a page", events.ErrInvalid, text)
	}
	return m, nil
}

// lister fills one page.
type lister struct {
	*Calls
	app  string
	q    Query
	page Listing
	// at is the place of the last call on the page, or of the last message that was skipped.
	at marker
}

// add adds a call, or ends the page and reports false if that is full.
func (l *lister) add(s Status, at marker) bool {
	if len(l.page.Calls) == min(max(l.q.Limit, 1), MaxList) {
		l.end()
		return false
	}
	l.page.Calls = append(l.page.Calls, s)
	l.at = at
	return true
}

func (l *lister) end() {
	l.page.More = true
	l.page.Next = l.at.String()
}

// List returns an app's unfinished calls followed by its finished ones, oldest first. A call that
// finishes between two pages may be on both.
func (c *Calls) List(ctx context.Context, app string, q Query) (Listing, error) {
	from, err := parseMarker(q.Marker)
	if err != nil {
		return Listing{}, err
	}
	l := &lister{Calls: c, app: app, q: q}
	kinds := []events.Kind{events.KindAsync, events.KindTrigger, events.KindQueue}
	for part, kind := range kinds {
		if part < from.part {
			continue
		}
		info, err := c.cfg.Inspector.Inspect(ctx, events.Name(kind, app, ""))
		if err != nil {
			return Listing{}, fmt.Errorf("list calls: %w", err)
		}
		for _, queue := range info.GetQueues() { // they are sorted
			start := marker{part: part, name: queue.GetQueue()}
			rule := c.ruleOf(app, start.name)
			listed := part == from.part && start.name < from.name
			if listed || rule == nil || !q.selects(rule.Function, rule.Job) {
				continue
			}
			if part == from.part && start.name == from.name {
				start = from
			}
			if err := l.addUnfinished(ctx, start, queue.GetLeased()); err != nil {
				return Listing{}, fmt.Errorf("list calls in %s: %w", start.name, err)
			} else if l.page.Next != "" {
				return l.page, nil
			}
		}
	}
	if q.Running {
		return l.page, nil
	}
	if from.part < len(kinds) {
		from = marker{part: len(kinds)}
	}
	err = l.addFinished(ctx, from)
	return l.page, err
}

// addUnfinished adds the calls of a queue that follow a marker. It has leased messages in all.
func (l *lister) addUnfinished(ctx context.Context, at marker, leased uint64) error {
	for read := 0; read < maxScan; {
		if l.q.Running && leased == 0 {
			return nil
		}
		page, err := l.cfg.Inspector.Browse(ctx, &eventspb.BrowseRequest{Queue: at.name, After: at.seq, Max: int32(min(l.q.Limit, MaxList) + 1)})
		if err != nil {
			return err
		}
		for _, m := range page.GetMessages() {
			read++
			at.seq = m.GetSeq()
			s, ok := l.statusOf(l.app, m)
			if !ok || l.q.Running && s.Status != StatusRunning {
				continue
			}
			s.stored = nil // it holds the payload
			if !l.add(*s, at) {
				return nil
			}
			leased = max(leased, 1) - 1
		}
		if !page.GetMore() {
			return nil
		}
	}
	// Delayed calls may precede the running ones, but a long backlog is not worth reading for those.
	l.page.More = true
	if !l.q.Running {
		l.at = at
		l.end()
	}
	return nil
}

// addFinished adds the finished calls that follow a marker.
func (l *lister) addFinished(ctx context.Context, at marker) error {
	var first ulid.ULID // the smallest ID of that time
	if ms := l.q.Since.UnixMilli(); ms > 0 && first.SetTime(uint64(ms)) == nil {
		at.name = cmp.Or(at.name, first.String())
	}
	for {
		page, err := l.cfg.Store.Range(ctx, &eventspb.RangeRequest{Keyspace: dispatch.ResultKeyspace(l.app), After: at.name, Max: MaxList})
		if err != nil {
			return fmt.Errorf("list results: %w", err)
		}
		for _, item := range page.GetItems() {
			at.name = item.GetKey()
			r, err := dispatch.ReadResult(item)
			if err != nil {
				return err
			}
			r.Body = nil
			r.Pieces = nil
			r.Input = "" // a reader could guess a short payload from it
			if l.q.selects(r.Function, r.Job) && !l.add(Status{ID: item.GetKey(), Result: *r}, at) {
				return nil
			}
		}
		if !page.GetMore() {
			return nil
		}
	}
}
