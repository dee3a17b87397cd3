package async

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
)

// maxScan is how many messages of a queue, or how many results, one page reads.
const maxScan = 10 * MaxList

// idSlack is how much older than its call an ID may be, because a client makes it before its first request.
const idSlack = 10 * time.Minute

// MaxList is the maximum number of calls that List returns.
const MaxList = 1000

// Query selects a page of calls.
type Query struct {
	Selector
	// Limit is the number of calls to return, at most MaxList.
	Limit int
	// Jobs selects only jobs.
	Jobs bool
	// Marker is the Next of the previous page.
	Marker string
}

func (q *Query) selects(call *Status) bool { return q.matches(call) && (call.Job || !q.Jobs) }

// Listing is a page of calls.
type Listing struct {
	Calls []Status
	// More is set if there are, or may be, further calls. Next is then the marker of their page.
	More bool
	Next string
}

// marker is a place in the order of List. Its parts are the live calls of each kind of queue, the results,
// and the dead letters of each kind of queue.
type marker struct {
	part int
	// name is that of a queue, or the ID of a finished call.
	name string
	seq  uint64
}

const (
	resultsPart = len(queueKinds)
	lastPart    = 2 * len(queueKinds)
)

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
	if err != nil || m.part < 0 {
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
	s.Body = nil
	s.Pieces = nil
	s.Input = "" // a reader could guess a short payload from it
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
// finishes between two pages may be on both. With Since but no Group, it skips the results whose IDs sort before a
// ULID of that time, which may omit calls with IDs that their callers have chosen.
func (c *Calls) List(ctx context.Context, app string, q Query) (Listing, error) {
	if err := c.checkSelector(ctx, app, &q.Selector, "list", append([]string{StatusWaiting, StatusRunning}, finalStates[:]...)...); err != nil {
		return Listing{}, err
	}
	return c.list(ctx, app, q)
}

func (c *Calls) list(ctx context.Context, app string, q Query) (Listing, error) {
	from, err := parseMarker(q.Marker)
	if err != nil {
		return Listing{}, err
	}
	l := &lister{Calls: c, app: app, q: q}
	for ; from.part <= lastPart && !l.page.More; from = (marker{part: from.part + 1}) {
		switch {
		case from.part < resultsPart && q.allows(StatusWaiting, StatusRunning):
			err = l.addQueues(ctx, from, queueKinds[from.part], false)
		case from.part == resultsPart && q.allows(finalStates[:]...):
			err = l.addFinished(ctx, from)
		case from.part > resultsPart && q.allows(dispatch.StatusFailed):
			err = l.addQueues(ctx, from, queueKinds[from.part-resultsPart-1], true)
		}
		if err != nil {
			return Listing{}, fmt.Errorf("list calls: %w", err)
		}
	}
	return l.page, nil
}

// addQueues adds the live calls that follow a marker in the queues of a kind, or their dead letters.
func (l *lister) addQueues(ctx context.Context, from marker, kind events.Kind, dead bool) error {
	queues, err := l.queuesOf(ctx, l.app, kind, l.q.name())
	for _, q := range queues {
		listed := q.GetQueue() < from.name
		if listed || !q.has(dead) || l.q.Jobs && !q.rule.Job {
			continue
		}
		at := marker{part: from.part, name: q.GetQueue()}
		if at.name == from.name {
			at = from
		}
		if err := l.addQueue(ctx, at, dead); err != nil || l.page.More {
			return err
		}
	}
	return err
}

// addQueue adds the calls of one queue that follow a marker. Of the dead letters, it adds only those
// that addFinished does not find, because their results have expired or were never written.
func (l *lister) addQueue(ctx context.Context, at marker, dead bool) error {
	req := l.q.browseRequest(at.name, dead)
	req.After = at.seq
	req.Max = int32(min(l.q.Limit, MaxList) + 1) // enough, unless the query skips some
	for read := 0; read < maxScan; read += MaxList {
		calls, more, err := l.browse(ctx, l.app, req)
		if err != nil {
			return err
		}
		for _, s := range calls {
			at.seq = s.stored.GetSeq()
			if s.Finished.IsZero() && l.q.selects(s) && !l.add(*s, at) {
				return nil
			}
		}
		if !more {
			return nil
		}
		req.Max = MaxList
	}
	at.seq = req.GetAfter()
	l.at = at
	l.end()
	return nil
}

// addFinished adds the results that follow a marker.
func (l *lister) addFinished(ctx context.Context, at marker) error {
	var first ulid.ULID // the smallest ID of that time
	if ms := l.q.Since.Add(-idSlack).UnixMilli(); l.q.Group == "" && ms > 0 && first.SetTime(uint64(ms)) == nil {
		at.name = max(at.name, first.String())
	}
	req := &eventspb.RangeRequest{Keyspace: dispatch.ResultKeyspace(l.app), Group: l.q.Group, After: at.name, Max: MaxList}
	req.Failed = l.q.Status == dispatch.StatusFailed
	for read := 0; read < maxScan; read += MaxList {
		page, err := l.cfg.Store.Range(ctx, req)
		if err != nil {
			return fmt.Errorf("read results: %w", err)
		}
		var calls []*Status
		for _, item := range page.GetItems() {
			req.After = item.GetKey()
			r, err := dispatch.ReadResult(item)
			if err != nil {
				return err
			}
			if s := (&Status{ID: item.GetKey(), Result: *r, revision: item.GetRevision()}); l.q.selects(s) {
				calls = append(calls, s)
			}
		}
		calls, err = l.withoutRedriven(ctx, calls)
		if err != nil {
			return err
		}
		for _, s := range calls {
			at.name = s.ID
			if !l.add(*s, at) {
				return nil
			}
		}
		if !page.GetMore() {
			return nil
		}
	}
	l.at = marker{part: resultsPart, name: req.GetAfter()}
	l.end()
	return nil
}

// withoutRedriven drops the failed calls that wait or run again.
func (l *lister) withoutRedriven(ctx context.Context, calls []*Status) ([]*Status, error) {
	byPrefix := map[string][]string{}
	for _, s := range calls {
		if s.Status != dispatch.StatusFailed {
			continue
		}
		for _, search := range searches(l.app, s.ID) {
			byPrefix[search.GetPrefix()] = append(byPrefix[search.GetPrefix()], search.GetId())
		}
	}
	live := map[string]bool{}
	for prefix, ids := range byPrefix {
		found, err := l.cfg.Inspector.Browse(ctx, &eventspb.BrowseRequest{Prefix: prefix, Ids: ids})
		if err != nil {
			return nil, fmt.Errorf("look for redriven calls: %w", err)
		}
		for _, m := range found.GetMessages() {
			if m.GetState() != eventspb.State_STATE_DEAD {
				live[dispatch.CallID(m.GetQueue(), m.GetMessage().GetId())] = true
			}
		}
	}
	return slices.DeleteFunc(calls, func(s *Status) bool { return live[s.ID] }), nil
}
