package typed

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/events/table/expression"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/budget"
)

const (
	// pageBytes is where DynamoDB ends a page, by its own count of the items' sizes.
	pageBytes = 1 << 20
	// maxPageRead ends a page of an index that includes little of large items.
	maxPageRead = 16 << 20
	// maxRange is the most items that one read of the store returns.
	maxRange = 1000
	// buildPatience is how long a read waits for a new index. That of a small table is ready by then,
	// so the release that adds an index can also use it.
	buildPatience = 3 * time.Second
)

// Query selects a range of a table or of an index.
type Query struct {
	// Index is empty for the table itself.
	Index string
	// Keys selects a part of one partition. Without it, the query is a scan.
	Keys expression.KeyCondition
	// Segments, if not 0, divides a scan into so many parts. Segment selects one, counting from 0.
	Segment, Segments int
	Reverse           bool
	// After is the LastKey of the previous page, or nil.
	After attribute.Item
	// Limit, if not 0, is the most items on the page.
	Limit int
	// WholeItems ignores Index.Include.
	WholeItems bool
	// Moment, if not nil, makes a scan of the whole table show one moment. Pass the same one for each page.
	Moment *Moment
}

// Page is up to 1 MiB of items, in the order of their sort keys within each partition.
type Page struct {
	Items []attribute.Item
	// Bytes is the sum of their sizes.
	Bytes int
	// LastKey is where the next page begins. It is nil if none follows, and may be set before an empty one.
	LastKey attribute.Item
}

// Query reads one page. It sees every write that was acknowledged before the call, also in an index. A page
// of over 1,000 items or near its size limit takes several reads, between which other writes may happen.
func (s *Store) Query(ctx context.Context, t *Table, q Query) (Page, error) {
	giveUp := time.Now().Add(buildPatience)
	pause := backoff.New(10*time.Millisecond, 200*time.Millisecond)
	for range maxAttempts {
		if q.Index != "" && t.Index(q.Index) == nil {
			return Page{}, attribute.Errorf("The table does not have the specified index: %.255s", q.Index)
		}
		if !slices.Contains(t.building(), q.Index) {
			page, err := s.readPage(ctx, t, q)
			if !errors.Is(err, errConflict) {
				return page, err
			}
		} else if time.Now().After(giveUp) || !pause.Wait(ctx) {
			break
		}
		var err error
		if t, err = s.reopen(ctx, t); err != nil {
			return Page{}, err
		}
	}
	return Page{}, attribute.Errorf("Cannot read from backfilling global secondary index: %.255s; `covey table show %s` has its progress", q.Index, t.Source.GetName())
}

// readPage returns errConflict if it has read an index under an outdated layout, which may have been dropped.
func (s *Store) readPage(ctx context.Context, t *Table, q Query) (Page, error) {
	req, err := t.rangeOf(q)
	if err != nil {
		return Page{}, err
	}
	var page Page
	hold := budget.From(ctx)
	read := 0
	for {
		req.Max = page.wanted(q.Limit)
		res, err := s.items.Range(ctx, req)
		if err != nil {
			return Page{}, err
		}
		if req.GetWitness() != "" && res.GetWitnessRevision() != t.revision {
			return Page{}, errConflict
		}
		q.Moment.begin(res)
		reserved := hold.Bytes()
		kept := page.Bytes
		items, err := decodeAll(ctx, res.GetItems())
		if err != nil {
			return Page{}, err
		}
		for i, item := range items {
			req.After = res.GetItems()[i].GetKey()
			read += len(res.GetItems()[i].GetValue())
			if item == nil {
				return Page{}, fmt.Errorf("index %s of table %s has an entry without an item; remove the index and add it again", q.Index, t.Source.GetName())
			}
			shown, err := q.Moment.admit(res.GetItems()[i])
			if err != nil {
				return Page{}, err
			}
			if shown {
				item = t.project(q, item)
				page.Items = append(page.Items, item)
				page.Bytes += item.Size()
			}
			atLimit := q.Limit > 0 && len(page.Items) == q.Limit
			if atLimit || page.Bytes >= pageBytes || read >= maxPageRead {
				page.LastKey = t.position(q.Index, item)
				return page, nil
			}
		}
		hold.Give(max(hold.Bytes()-reserved-decodedGrowth*int64(page.Bytes-kept), 0)) // what the index leaves out
		if !res.GetMore() || len(items) == 0 {
			return page, q.Moment.end()
		}
	}
}

// wanted estimates how many more items fit on the page.
func (p *Page) wanted(limit int) int32 {
	n := maxRange
	if p.Bytes > 0 {
		n = min(n, (pageBytes-p.Bytes)*len(p.Items)/p.Bytes+1)
	}
	if limit > 0 {
		n = min(n, limit-len(p.Items))
	}
	return int32(n)
}

// project returns the attributes of an item that a query sees.
func (t *Table) project(q Query, item attribute.Item) attribute.Item {
	index := t.Index(q.Index)
	if index == nil || q.WholeItems {
		return item
	}
	return t.Project(index, item)
}

// Project returns the attributes of an item that an index includes, or nil if it leaves the item out.
func (t *Table) Project(index *Index, item attribute.Item) attribute.Item {
	if !index.Key.fits(item) {
		return nil
	}
	if index.Include == nil {
		return item
	}
	projected := t.position(index.Name, item)
	for _, name := range index.Include {
		if v := item[name]; v != nil {
			projected[name] = v
		}
	}
	return projected
}

// position returns the attributes that place an item in an index, or in the table if index is empty.
func (t *Table) position(index string, item attribute.Item) attribute.Item {
	key := t.Key.Of(item)
	if index := t.Index(index); index != nil {
		maps.Copy(key, index.Key.Of(item))
	}
	return key
}

// rangeOf translates a query, whose index must exist, to stored keys.
func (t *Table) rangeOf(q Query) (*eventspb.RangeRequest, error) {
	req := &eventspb.RangeRequest{Keyspace: t.keyspace, Prefix: itemPrefix, Reverse: q.Reverse}
	key := t.Key
	storedKey := t.Key.itemKey
	if q.Index != "" {
		index := t.entries[slices.IndexFunc(t.entries, func(e indexEntries) bool { return e.name == q.Index })]
		key = index.key
		storedKey = func(item attribute.Item) string { return index.keyOf(item, t.Key.itemKey(item)) }
		req.Prefix = index.prefix
		req.Follow = true
		req.Witness = layoutKey
	}
	selected := segmentSpan(req.GetPrefix(), q.Segment, q.Segments)
	if q.Keys != nil {
		var err error
		if selected, err = key.span(req.GetPrefix(), q.Keys); err != nil {
			return nil, err
		}
	}
	req.Prefix = selected.prefix
	req.After = selected.low
	req.Until = selected.high
	if q.Reverse {
		req.After = selected.high
		req.Until = selected.low
	}
	if q.After == nil {
		return req, nil
	}

	complete := t.Key.fits(q.After) && key.fits(q.After)
	if !complete || len(t.position(q.Index, q.After)) != len(q.After) {
		return nil, attribute.Errorf("The provided starting key is invalid: The provided key element does not match the schema")
	}
	req.After = storedKey(q.After)
	if !selected.contains(req.GetAfter()) {
		return nil, attribute.Errorf("The provided starting key is outside query boundaries based on provided conditions")
	}
	return req, nil
}
