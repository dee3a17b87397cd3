package typed

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/broker"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/eventstest"
	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/events/table/expression"
)

// fataler is a *testing.T or a *rapid.T.
type fataler interface {
	Helper()
	Fatal(...any)
	Fatalf(string, ...any)
}

// fixture is one table on a real broker.
type fixture struct {
	t       fataler
	ctx     context.Context
	broker  *broker.Broker
	control *statetest.Cluster
	name    string
	*Store
}

// newFixture creates the table with the key [p, s:number].
func newFixture(t *testing.T, indexes string) *fixture {
	f := &fixture{t: t, ctx: t.Context(), broker: eventstest.New(t, nil), control: statetest.New(t), name: "orders"}
	f.Store = New(f.broker, f.control, time.Now)
	f.define(indexes, "")
	return f
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) key() state.SourceKey {
	return state.SourceKey{Kind: state.TableSource, App: "shop", Name: f.name}
}

func (f *fixture) define(indexes, expires string) {
	f.control.Source(&clusterpb.Source{Kind: "table", App: "shop", Name: f.name, Key: []string{"p", "s:number"}, Indexes: indexes, Expires: expires})
}

func (f *fixture) source() *clusterpb.Source { return f.control.View().Source(f.key()) }

func (f *fixture) table() *Table {
	f.t.Helper()
	t, err := f.Open(f.ctx, f.source())
	f.must(err)
	return t
}

// item returns an item with that key, and with more attributes as pairs of a name and a string or an int.
func item(p string, s int, pairs ...any) attribute.Item {
	it := attribute.Item{"p": attribute.String(p), "s": attribute.NumberFromInt(int64(s))}
	for pair := range slices.Chunk(pairs, 2) {
		switch v := pair[1].(type) {
		case string:
			it[pair[0].(string)] = attribute.String(v)
		case int:
			it[pair[0].(string)] = attribute.NumberFromInt(int64(v))
		}
	}
	return it
}

func (f *fixture) planPut(t *Table, it attribute.Item) Write {
	f.t.Helper()
	w, err := t.Put(it)
	f.must(err)
	return w
}

func (f *fixture) put(items ...attribute.Item) {
	f.t.Helper()
	var writes []Write
	for _, it := range items {
		writes = append(writes, f.planPut(f.table(), it))
	}
	_, err := f.WriteEach(f.ctx, writes, nil)
	f.must(err)
}

// increment adds 1 to the attribute n.
func (f *fixture) increment(key attribute.Item) Write { return f.planUpdate(key, "ADD n :one") }

func (f *fixture) planUpdate(key attribute.Item, source string) Write {
	f.t.Helper()
	p, err := expression.NewParser(nil, attribute.Item{":one": attribute.NumberFromInt(1)})
	f.must(err)
	update, err := p.Update(source)
	f.must(err)
	w, err := f.table().Update(key, update)
	f.must(err)
	return w
}

func (f *fixture) get(key attribute.Item) attribute.Item {
	f.t.Helper()
	ref, err := f.table().Ref(key)
	f.must(err)
	items, err := f.Get(f.ctx, ref)
	f.must(err)
	return items[0]
}

// all reads every page of a query.
func (f *fixture) all(q Query) (items []attribute.Item) {
	f.t.Helper()
	for range 10_000 {
		page, err := f.Query(f.ctx, f.table(), q)
		f.must(err)
		items = append(items, page.Items...)
		if q.After = page.LastKey; q.After == nil {
			return items
		}
	}
	f.t.Fatal("the pages do not end")
	return nil
}

// backfill takes steps until none is left.
func (f *fixture) backfill() {
	f.t.Helper()
	for range 1000 {
		status, err := f.backfillStep(f.ctx, f.source())
		f.must(err)
		if !status.Backfilling() {
			return
		}
	}
	f.t.Fatal("the backfill does not end")
}

// stored counts the stored keys with a prefix, up to 1,000.
func (f *fixture) stored(prefix string) int {
	f.t.Helper()
	page, err := f.broker.Range(f.ctx, &eventspb.RangeRequest{Keyspace: events.SourceName(f.source()), Prefix: prefix, Max: 1000, KeysOnly: true})
	f.must(err)
	return len(page.GetItems())
}

// changes counts the table's change records.
func (f *fixture) changes() int {
	f.t.Helper()
	res, err := f.broker.Inspect(f.ctx, f.key().String())
	f.must(err)
	if len(res.GetStreams()) == 0 {
		return 0
	}
	return int(res.GetStreams()[0].GetNewest())
}

// text shows items in their order.
func text(items []attribute.Item) string {
	var lines []string
	for _, it := range items {
		lines = append(lines, fmt.Sprint(it.Plain()))
	}
	return strings.Join(lines, "\n")
}

// unordered shows items in an order of its own.
func unordered(items []attribute.Item) string {
	return strings.Join(slices.Sorted(strings.SplitSeq(text(items), "\n")), "\n")
}

// hooked calls a function before each commit, which may fail it.
type hooked struct {
	Items
	before func(*eventspb.Txn) error
}

func (h hooked) Commit(ctx context.Context, txn *eventspb.Txn) (*eventspb.Outcome, error) {
	if err := h.before(txn); err != nil {
		return nil, err
	}
	return h.Items.Commit(ctx, txn)
}

// otherNode returns the table as a second node sees it.
func (f *fixture) otherNode(beforeCommit func(*eventspb.Txn) error) *fixture {
	other := *f
	other.Store = New(hooked{f.broker, beforeCommit}, f.control, time.Now)
	return &other
}
