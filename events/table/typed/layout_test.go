package typed

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"
	"pgregory.net/rapid"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/test/testenv"
)

// Writers with outdated tables race with changes of the definition, and with each step of a backfill.
func TestIndexesEqualTheItems(t *testing.T) {
	t.Parallel()
	shared, runs := newFixture(t, ""), 0
	definitions := []string{"", byPhase, `{"byPhase": {"key": ["phase"]}}`, `{"byPhase": {"key": ["phase"]}, "byRank": {"key": ["rank:number", "phase"]}}`}
	rapid.Check(t, func(t *rapid.T) {
		runs++
		f := shared.otherNode(noHook)
		f.t, f.name = t, fmt.Sprint("table-", runs)
		f.define("", "")
		model, tables := map[string]attribute.Item{}, []*Table{f.table()}
		write := func(t *rapid.T) {
			it := item("p", rapid.IntRange(0, 5).Draw(t, "s"))
			table := rapid.SampledFrom(tables).Draw(t, "table")
			w, err := table.Delete(maps.Clone(it))
			delete(model, w.ID())
			if phase := rapid.SampledFrom([]string{"", "none", "open", "paid"}).Draw(t, "phase"); phase != "" {
				if phase != "none" {
					it["phase"] = attribute.String(phase)
				}
				it["rank"] = attribute.NumberFromInt(rapid.Int64Range(0, 1).Draw(t, "rank"))
				w, err = table.Put(it)
				model[w.ID()] = it
			}
			f.must(err)
			_, err = f.Write(f.ctx, Token{}, w)
			f.must(err)
		}
		backfiller := f.otherNode(func(*eventspb.Txn) error {
			if rapid.Bool().Draw(t, "race") {
				write(t)
			}
			return nil
		})
		for range rapid.IntRange(1, 12).Draw(t, "steps") {
			switch rapid.IntRange(0, 4).Draw(t, "step") {
			case 0:
				f.define(rapid.SampledFrom(definitions).Draw(t, "indexes"), "")
			case 1:
				_, err := backfiller.backfillStep(f.ctx, f.source())
				f.must(err)
				tables = append(tables, f.table())
			default:
				write(t)
			}
		}
		backfiller.backfill()

		if got, want := unordered(f.all(Query{})), unordered(slices.Collect(maps.Values(model))); got != want {
			t.Fatalf("the table has\n%s\nwant\n%s", got, want)
		}
		entries := 0
		for _, index := range f.table().Indexes {
			want := slices.DeleteFunc(f.all(Query{}), func(it attribute.Item) bool { return it["phase"] == nil })
			if got := f.all(Query{Index: index.Name, Limit: 2}); unordered(got) != unordered(want) {
				t.Fatalf("index %s has\n%s\nwant\n%s", index.Name, unordered(got), unordered(want))
			}
			entries += len(want)
		}
		_, err := f.broker.Commit(f.ctx, &eventspb.Txn{Deletes: []*eventspb.Delete{{Keyspace: "none", Key: "none"}}}) // sweeps
		f.must(err)
		if f.stored("e") != entries {
			t.Fatalf("%d entries are stored, want %d", f.stored("e"), entries)
		}
	})
}

func TestNewIndexLeavesOutItemsOfTheWrongType(t *testing.T) {
	t.Parallel()
	f := newFixture(t, "")
	before := f.table()
	f.put(item("a", 1, "phase", 7), item("b", 1, "phase", "open"))
	f.define(byPhase, "")
	f.backfill()
	if got := text(f.all(Query{Index: "byPhase"})); got != text([]attribute.Item{item("b", 1, "phase", "open")}) {
		t.Errorf("the index has %s", got)
	}
	_, err := f.Write(f.ctx, Token{}, f.increment(item("a", 1)))
	f.must(err)
	if results, err := f.Write(f.ctx, Token{}, f.planPut(before, item("c", 1, "phase", 7))); !errors.Is(err, ErrCanceled) {
		t.Errorf("a node that does not know the index wrote the wrong type: %v, %v", results, err)
	}
}

func TestIncompleteIndexIsNeverRead(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		f := newFixture(t, "")
		f.put(item("a", 1, "phase", "open"))
		f.define(byPhase, "")
		if _, err := f.Query(f.ctx, f.table(), Query{Index: "byPhase"}); !strings.Contains(fmt.Sprint(err), "backfilling") {
			t.Errorf("before the backfill: %v", err)
		}
		f.otherNode(noHook).backfill()
		if got := f.all(Query{Index: "byPhase"}); len(got) != 1 {
			t.Errorf("after it: %s", text(got))
		}
		outdated := f.table()
		f.define("", "")
		f.otherNode(noHook).backfill()
		if _, err := f.Query(f.ctx, outdated, Query{Index: "byPhase"}); !strings.Contains(fmt.Sprint(err), "does not have the specified index") {
			t.Errorf("after its removal: %v", err)
		}
	})
}

// staleControl has a view that lags until a consistent read.
type staleControl struct {
	Control
	view *state.View
}

func (c *staleControl) View() *state.View { return c.view }

func (c *staleControl) Consistent(ctx context.Context) (*state.View, error) {
	c.view = c.Control.View()
	return c.view, nil
}

func TestLaggingNodeDoesNotUndoADefinition(t *testing.T) {
	t.Parallel()
	f := newFixture(t, "")
	control := &staleControl{f.control, f.control.View()}
	lagging, old := New(f.broker, control, time.Now), f.source()
	f.define(byPhase, "")
	f.backfill()
	table, err := lagging.Open(f.ctx, old)
	f.must(err)
	_, err = lagging.Write(f.ctx, Token{}, f.planPut(table, item("a", 1, "phase", "open")))
	f.must(err)
	if status, _ := f.Status(f.ctx, f.source()); status.Backfilling() || f.stored("e") != 1 {
		t.Errorf("the status is %+v, with %d entries", status, f.stored("e"))
	}
}

func TestNewTableHasNothingOfADeletedOne(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		f := newFixture(t, byPhase)
		f.put(item("a", 1, "phase", "open"))
		deleted := f.table()
		f.control.Do(state.Delete(f.source())) // and the node dies before it drops the keyspace
		time.Sleep(time.Second)                // sleeps in fake time
		f.define(byPhase, "")
		if got := append(f.all(Query{}), f.all(Query{Index: "byPhase"})...); len(got) > 0 {
			t.Errorf("the new table has %s", text(got))
		}
		_, err := f.Write(f.ctx, Token{}, f.planPut(deleted, item("b", 1)))
		if got := f.all(Query{}); len(got) > 0 {
			t.Errorf("a write to the deleted table (%v) has put %s into the new one", err, text(got))
		}
	})
}

func TestBackfillReportsAFailureAndIsContinuedElsewhere(t *testing.T) {
	t.Parallel()
	f := newFixture(t, "")
	var items []attribute.Item
	for i := range 3 * stepItems {
		items = append(items, item(fmt.Sprint(i%7), i, "phase", "open"))
	}
	f.put(items...)
	f.define(byPhase, "")
	f.table()
	run := func(node *fixture, until func(*Backfiller) error) {
		ctx, stop := context.WithCancel(f.ctx)
		b := NewBackfiller(node.Store, zerolog.New(zerolog.NewTestWriter(t)))
		var running errgroup.Group
		running.Go(func() error { b.Run(ctx); return nil })
		defer func() {
			stop()
			f.must(running.Wait())
		}()
		testenv.Poll(t, func() error { return until(b) })
	}

	var written atomic.Int64
	limit := int64(stepItems + 1)
	count := func(txn *eventspb.Txn) error {
		if written.Load() >= limit {
			return events.ErrQuota
		}
		written.Add(int64(len(txn.GetPuts())))
		return nil
	}
	run(f.otherNode(count), func(b *Backfiller) error {
		if p := b.Pending(); len(p) != 1 || !errors.Is(p[0].Err, events.ErrQuota) || p[0].Backfilled == 0 {
			return fmt.Errorf("pending: %+v", p)
		}
		return nil
	})
	limit = int64(len(items)) + 20 // so it cannot begin again
	run(f.otherNode(count), func(b *Backfiller) error {
		if status, err := f.Status(f.ctx, f.source()); err != nil || status.Backfilling() || len(b.Pending()) > 0 {
			return errors.Join(err, fmt.Errorf("the status is %+v", status))
		}
		return nil
	})
	if got := len(f.all(Query{Index: "byPhase"})); got != len(items) {
		t.Errorf("the index has %d items", got)
	}
}
