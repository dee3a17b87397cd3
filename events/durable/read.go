package durable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/durable/durablepb"
	"github.com/covey-dev/covey/events/eventspb"
)

const (
	// defaultPage and maxPage are Lambda's numbers of items in a page.
	defaultPage, maxPage = 100, 1000
	// pageBytes is the size at which a page ends early.
	pageBytes = 4 << 20
	// listRounds is how many batches of executions one call of List looks at.
	listRounds = 50
)

// Paging selects a page.
type Paging struct {
	// Marker is what the previous page returned, or empty.
	Marker string
	// Limit is the most items to return. It is 100 by default, and at most 1,000.
	Limit int
	// Reverse turns the order around.
	Reverse bool
}

func (p Paging) limit() int { return min(cmp.Or(max(p.Limit, 0), defaultPage), maxPage) }

func (p Paging) invalid() error {
	return invalid("%.50q is not the marker of a previous page", p.Marker)
}

// Find returns the execution of a function that has a name.
func (e *Engine) Find(ctx context.Context, app, function, name string) (*durablepb.Execution, error) {
	if !isWord(app, maxName) || !isWord(function, maxName) || !isWord(name, maxName) {
		return nil, ErrNotFound
	}
	ref := Ref{App: app, Function: function}
	item, err := e.cfg.Broker.Get(ctx, ref.keyspace(), namePrefix+name)
	if err != nil {
		return nil, err
	}
	if item == nil {
		return nil, ErrNotFound
	}
	ref.ID = string(item.GetValue())
	head, _, err := e.head(ctx, ref)
	return head, err
}

// Get returns an execution and all its operations, in the order of their start. The first operation
// has the execution's input and its result or error.
func (e *Engine) Get(ctx context.Context, ref Ref) (*durablepb.Execution, []*durablepb.Operation, error) {
	s, err := e.load(ctx, ref)
	return s.head, s.operations, err
}

// State returns a page of the operations that a function replays. It returns ErrToken unless the
// token is the current one.
func (e *Engine) State(ctx context.Context, ref Ref, token string, p Paging) (Page, error) {
	s, err := e.load(ctx, ref)
	if err != nil {
		return Page{}, orUnknown(err, ErrToken)
	}
	if !s.holds(token, 0) {
		return Page{}, ErrToken
	}
	var from cursor
	if _, err := fmt.Sscanf(cmp.Or(p.Marker, "0.0"), cursorFormat, &from.index, &from.seen); err != nil {
		return Page{}, p.invalid()
	}
	return e.encoder(ctx).page(s, from, p.limit(), pageBytes)
}

// History returns an execution and a page of its events, oldest first. next is empty on the last page.
func (e *Engine) History(ctx context.Context, ref Ref, p Paging) (head *durablepb.Execution, page []*durablepb.Entry, next string, err error) {
	if head, _, err = e.head(ctx, ref); err != nil {
		return nil, nil, "", err
	}
	want := 1 // the ID of the next event
	step := 1
	if p.Reverse {
		want = int(head.Events)
		step = -1
	}
	if p.Marker != "" {
		if want, err = strconv.Atoi(p.Marker); err != nil || want < 1 || want > int(head.Events) {
			return nil, nil, "", p.invalid()
		}
	}
	// Event IDs have no gaps, so a reversed page is a known range too.
	end := min(max(want+step*(p.limit()-1), 1), int(head.Events))
	if page, err = e.events(ctx, ref, uint32(min(want, end)), uint32(max(want, end))); err != nil {
		return nil, nil, "", err
	} else if p.Reverse {
		slices.Reverse(page)
	}
	var size int64
	if i := slices.IndexFunc(page, func(entry *durablepb.Entry) bool {
		size += weight(entry.Operation) + entry.GetError().GetSize()
		return size > pageBytes
	}); i >= 0 {
		page = page[:max(i, 1)]
	}
	want += step * len(page)
	if want >= 1 && want <= int(head.Events) {
		next = strconv.Itoa(want)
	}
	return head, page, next, nil
}

// events reads the events from first to last.
func (e *Engine) events(ctx context.Context, ref Ref, first, last uint32) (found []*durablepb.Entry, err error) {
	req := &eventspb.RangeRequest{Keyspace: ref.keyspace(), Prefix: ref.records(), After: ref.recordKey(first, 0)}
	for first <= last {
		req.Max = int32(last - first + 1)
		page, err := e.cfg.Broker.Range(ctx, req)
		if err != nil {
			return nil, err
		}
		if len(page.GetItems()) == 0 {
			return nil, ErrNotFound
		}
		for _, item := range page.GetItems() {
			record := &durablepb.Record{}
			req.After = item.GetKey()
			if first > last {
				break
			} else if err := decode(item, record); err != nil {
				return nil, err
			}
			for _, entry := range record.GetEntries() {
				if entry.EventId == first && first <= last {
					found = append(found, entry)
					first = first + 1
				}
			}
		}
	}
	return found, nil
}

// Query selects the executions of an app. A zero field selects all, except that Name needs Function.
type Query struct {
	Function, Name, Status string
	Version                uint64
	// Group selects those of a group, except for the ones that another execution has started.
	Group string
	// Open selects those that have not ended.
	Open bool
	// After and Before limit the time of the start.
	After, Before time.Time
	Paging
}

func (q *Query) matches(x *durablepb.Execution) bool {
	start := time.UnixMilli(x.StartMs)
	status := q.Status == "" || q.Status == x.Status
	version := q.Version == 0 || q.Version == x.Version
	open := !q.Open || x.EndMs == 0
	inPeriod := start.After(q.After) && (q.Before.IsZero() || start.Before(q.Before))
	group := q.Group == "" || x.Parent == nil && GroupOf(x) == q.Group
	selected := status && version && open && group
	return selected && inPeriod
}

// List returns a page of an app's executions, newest first. next is empty on the last page. If few
// executions match, an earlier page may be short or empty.
func (e *Engine) List(ctx context.Context, app string, q Query) (page []*durablepb.Execution, next string, err error) {
	if q.Name != "" {
		x, err := e.Find(ctx, app, q.Function, q.Name)
		if err == nil && q.matches(x) {
			page = append(page, x)
		}
		return page, "", orUnknown(err, nil)
	} else if q.Marker != "" && !isWord(q.Marker, maxName) {
		return nil, "", q.invalid()
	}
	openStatus := q.Status == Running || q.Status == Pausing || q.Status == Paused
	q.Open = q.Open || openStatus
	indexes, err := e.indexes(ctx, app, &q)
	if err != nil {
		return nil, "", err
	}
	for range listRounds {
		batch, more, err := e.merge(ctx, indexes, q.Paging)
		if err != nil {
			return nil, "", err
		}
		for _, l := range batch {
			if len(page) == q.limit() {
				return page, q.Marker, nil
			}
			x := &durablepb.Execution{}
			q.Marker = l.ID
			err = decode(l.item, x)
			if q.Open {
				x, _, err = e.head(ctx, l.Ref)
			}
			if err == nil && q.matches(x) {
				page = append(page, x)
			} else if err != nil && !errors.Is(err, ErrNotFound) {
				return nil, "", err
			}
		}
		if !more {
			return page, "", nil
		}
	}
	return page, q.Marker, nil
}

// index is a range of keys that end in the IDs of one function's executions.
type index struct {
	function         Ref
	keyspace, prefix string
	version          uint64 // 0 unless it lists open executions
}

// indexes returns the ranges that hold a query's executions.
func (e *Engine) indexes(ctx context.Context, app string, q *Query) (found []index, err error) {
	functions := []Ref{{App: app, Function: q.Function}}
	if !isWord(app, maxName) || q.Function != "" && !isWord(q.Function, maxName) {
		return nil, nil
	} else if q.Open {
		found, _, err = e.openVersions(ctx, app, q.Function)
		return slices.DeleteFunc(found, func(i index) bool { return q.Version != 0 && q.Version != i.version }), err
	} else if q.Function == "" {
		functions, _, err = e.queues(ctx, events.Name(events.KindRun, app, ""))
	}
	for _, f := range functions {
		found = append(found, index{function: f, keyspace: f.keyspace(), prefix: headPrefix})
	}
	return found, err
}

// queues returns the queues with a prefix, and the function of each. Every function that has
// executions has a run queue.
func (e *Engine) queues(ctx context.Context, prefix string) (functions []Ref, _ []*eventspb.QueueInfo, _ error) {
	res, err := e.cfg.Broker.Inspect(ctx, prefix)
	for _, q := range res.GetQueues() {
		_, app, name, _ := events.Split(q.GetQueue())
		function, _ := events.CutCallee(name)
		functions = append(functions, Ref{App: app, Function: function})
	}
	return functions, res.GetQueues(), err
}

// VersionsInUse returns the versions of an app that open executions need.
func (e *Engine) VersionsInUse(ctx context.Context, app string) (keys []state.VersionKey, _ error) {
	found, _, err := e.openVersions(ctx, app, "")
	for _, i := range found {
		keys = append(keys, versionKey(app, i.function.Function, i.version))
	}
	return keys, err
}

// openVersions returns an index for each version that has open executions, and the number of those
// in the whole app. An empty function stands for all. It skips from version to version.
func (e *Engine) openVersions(ctx context.Context, app, function string) (found []index, total uint64, err error) {
	req := &eventspb.RangeRequest{Keyspace: openKeyspace(app), Prefix: strings.TrimPrefix(function+"/", "/"), Max: 1}
	for {
		page, err := e.cfg.Broker.Range(ctx, req)
		if len(page.GetItems()) == 0 {
			return found, page.GetTotal(), err
		}
		key := page.GetItems()[0].GetKey()
		function, rest, _ := strings.Cut(key, "/")
		i := index{function: Ref{App: app, Function: function}, keyspace: req.Keyspace}
		if _, err := fmt.Sscanf(rest, "%d/", &i.version); err != nil {
			return nil, 0, fmt.Errorf("decode the key %q of an open execution: %w", key, err)
		}
		i.prefix = openPrefix(function, i.version)
		found = append(found, i)
		req.After = max(key, i.prefix+"~")
	}
}

// listed is an item of an index.
type listed struct {
	Ref
	item *eventspb.Item
}

// merge returns the next items of several indexes, newest first.
func (e *Engine) merge(ctx context.Context, indexes []index, p Paging) (batch []listed, more bool, err error) {
	size := max(p.limit(), defaultPage)
	for _, i := range indexes {
		req := &eventspb.RangeRequest{Keyspace: i.keyspace, Prefix: i.prefix, Max: int32(size), Reverse: !p.Reverse}
		if p.Marker != "" {
			req.After = i.prefix + p.Marker
		}
		page, err := e.cfg.Broker.Range(ctx, req)
		if err != nil {
			return nil, false, err
		}
		if page.GetMore() { // large items shorten a page, and the other indexes must not overtake its rest
			size = len(page.GetItems())
		}
		for _, item := range page.GetItems() {
			i.function.ID = strings.TrimPrefix(item.GetKey(), i.prefix)
			batch = append(batch, listed{i.function, item})
		}
		slices.SortFunc(batch, func(a, b listed) int { return cmp.Compare(a.ID, b.ID) })
		if req.Reverse {
			slices.Reverse(batch)
		}
		batch = slices.CompactFunc(batch, func(a, b listed) bool { return a.Ref == b.Ref }) // one on trial has two versions
		more = more || page.GetMore() || len(batch) > size
		batch = batch[:min(len(batch), size)]
	}
	return batch, more, nil
}
