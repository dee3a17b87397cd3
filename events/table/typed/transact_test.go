package typed

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/events/table/expression"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/test/testenv"
)

const byPhase = `{"byPhase": {"key": ["phase", "s:number"]}}`

func noHook(*eventspb.Txn) error { return nil }

func TestWritersOnSeveralNodesLoseNoUpdate(t *testing.T) {
	t.Parallel()
	f := newFixture(t, "")
	var writers errgroup.Group
	counts := make([]int, 9)
	nodes := []*fixture{f, f.otherNode(noHook), f.otherNode(noHook)}
	for i := range counts {
		node := nodes[i%len(nodes)]
		w := node.increment(item("a", 1))
		writers.Go(func() error {
			for range 10 {
				_, err := node.Write(f.ctx, Token{}, w)
				if err == nil {
					counts[i]++
				} else if !errors.Is(err, ErrContended) {
					return err
				}
			}
			return nil
		})
	}
	f.must(writers.Wait())
	sum := 0
	for _, n := range counts {
		sum += n
	}
	if got := f.get(item("a", 1)); sum == 0 || !got.Equal(item("a", 1, "n", sum)) {
		t.Errorf("%d increments made %v", sum, got.Plain())
	}
}

func TestWriterThatAlwaysLosesIsThrottled(t *testing.T) {
	t.Parallel()
	f, attempts := newFixture(t, ""), 0
	f.table()
	loser := f.otherNode(func(*eventspb.Txn) error {
		attempts++
		f.put(item("a", 1, "n", -attempts))
		return nil
	})
	_, err := loser.Write(f.ctx, Token{}, loser.increment(item("a", 1)))
	if !errors.Is(err, ErrContended) || !f.get(item("a", 1)).Equal(item("a", 1, "n", -attempts)) {
		t.Errorf("after %d attempts: %v, and the item is %v", attempts, err, f.get(item("a", 1)).Plain())
	}
}

func TestUnknownOutcomeIsNotRepeated(t *testing.T) {
	t.Parallel()
	f, commits := newFixture(t, ""), 0
	f.table()
	cutOff := f.otherNode(func(txn *eventspb.Txn) error {
		commits++
		_, err := f.broker.Commit(f.ctx, txn)
		f.must(err)
		return fmt.Errorf("%w: %w", errdefs.ErrOutcomeUnknown, &events.ConditionError{})
	})
	token := Token{ID: "once", Request: []byte("request")}
	if _, err := cutOff.Write(f.ctx, token, cutOff.increment(item("a", 1))); !errors.Is(err, errdefs.ErrOutcomeUnknown) || commits != 1 {
		t.Fatalf("%v after %d commits", err, commits)
	}

	// The client repeats it with its token, through another node.
	_, err := f.Write(f.ctx, token, f.increment(item("a", 1)))
	f.must(err)
	token.Request = []byte("another")
	if _, err := f.Write(f.ctx, token, f.increment(item("a", 1))); !errors.Is(err, ErrTokenReused) {
		t.Errorf("another request with the token: %v", err)
	}
	if got := f.get(item("a", 1)); !got.Equal(item("a", 1, "n", 1)) {
		t.Errorf("the item is %v", got.Plain())
	}
}

func TestCheckedItemMustNotChangeBeforeTheCommit(t *testing.T) {
	t.Parallel()
	f := newFixture(t, "")
	f.put(item("account", 1))
	racing := f.otherNode(func(*eventspb.Txn) error {
		w, err := f.table().Delete(item("account", 1))
		f.must(err)
		_, err = f.Write(f.ctx, Token{}, w)
		return err
	})
	p, err := expression.NewParser(nil, nil)
	f.must(err)
	check, err := racing.table().Check(item("account", 1))
	f.must(err)
	check.Condition, err = p.Condition("ConditionExpression", "attribute_exists(p)")
	f.must(err)

	results, err := racing.Write(f.ctx, Token{}, racing.planPut(racing.table(), item("order", 1)), check)
	if !errors.Is(err, ErrCanceled) || results[0].Err != nil || !errors.Is(results[1].Err, ErrCondition) {
		t.Fatalf("got %v, %v", results, err)
	}
	if f.get(item("order", 1)) != nil {
		t.Error("the order was written")
	}
}

func TestOnlyChangesToItemsMakeRecords(t *testing.T) {
	t.Parallel()
	for _, indexes := range []string{"", byPhase} { // without an index, a put reads nothing
		f := newFixture(t, indexes)
		f.put(item("a", 1, "phase", "open"))
		f.put(item("a", 1, "phase", "open"))
		f.put(item("a", 1, "phase", "paid"))
		missing, err := f.table().Delete(item("b", 1))
		f.must(err)
		_, err = f.Write(f.ctx, Token{ID: "t"}, missing)
		f.must(err)
		f.define(`{"other": {"key": ["phase"]}}`, "expires")
		f.backfill()

		status, err := f.Status(f.ctx, f.source())
		f.must(err)
		if f.changes() != 2 || status.Items != 1 {
			t.Errorf("with indexes %q there are %d records and %d items", indexes, f.changes(), status.Items)
		}
	}
}

func TestUpdateThatOnlyRemovesCreatesNoItem(t *testing.T) {
	t.Parallel()
	f := newFixture(t, byPhase)
	for source, creates := range map[string]bool{"REMOVE a": false, "REMOVE a ADD n :one": true, "REMOVE a SET n = :one": true} {
		key := item(source, 1)
		_, err := f.Write(f.ctx, Token{}, f.planUpdate(key, source))
		f.must(err)
		if got := f.get(key); (got != nil) != creates {
			t.Errorf("after %s, the item is %v", source, got)
		}
	}
}

func TestLargeWritesAreRefusedWholeOrSplit(t *testing.T) {
	t.Parallel()
	f := newFixture(t, byPhase)
	var writes []Write
	var refs []Ref
	for i := range 12 {
		w := f.planPut(f.table(), item("a", i, "phase", "open", "data", strings.Repeat("x", 390<<10)))
		writes = append(writes, w)
		refs = append(refs, w.Ref)
	}
	if _, err := f.Write(f.ctx, Token{}, writes[:2]...); !errors.Is(err, errdefs.ErrTooLarge) || f.stored(itemPrefix) != 0 {
		t.Fatalf("two large items at once: %v", err)
	}
	for range 2 { // the second time, the old items exceed a read
		done, err := f.WriteEach(f.ctx, writes, nil)
		if err != nil || done != len(writes) {
			t.Fatalf("wrote %d: %v", done, err)
		}
	}
	if _, err := f.GetAll(f.ctx, refs...); !errors.Is(err, errdefs.ErrTooLarge) {
		t.Errorf("a snapshot of 4.6 MiB: %v", err)
	}
	if got := len(f.all(Query{Index: "byPhase"})); got != len(writes) {
		t.Errorf("the index has %d items", got)
	}
	ctx, hold := budget.New(1<<20).Hold(f.ctx, budget.Share{Kind: budget.App})
	defer hold.Release()
	if _, err := f.Query(ctx, f.table(), Query{}); !errors.Is(err, budget.ErrExhausted) {
		t.Errorf("a page beyond the budget: %v", err)
	}
}

func TestItemsExpireWithTheirEntries(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		f := newFixture(t, byPhase)
		in := func(d time.Duration) int { return int(time.Now().Add(d).Unix()) }
		expect := func(after time.Duration, want ...string) {
			t.Helper()
			time.Sleep(after) // sleeps in fake time
			for _, index := range []string{"", "byPhase"} {
				var got []attribute.Item
				for _, name := range want {
					got = append(got, f.get(item(name, 1)))
				}
				if have := f.all(Query{Index: index}); unordered(have) != unordered(got) {
					t.Fatalf("index %q has\n%s\nwant %v", index, unordered(have), want)
				}
			}
		}
		f.put(item("earlier", 1, "phase", "open", "until", in(time.Minute)))
		f.define(byPhase, "until")
		f.put(
			item("soon", 1, "phase", "open", "until", in(time.Minute)),
			item("extended", 1, "phase", "open", "until", in(time.Minute)),
			item("text", 1, "phase", "open", "until", "1"),
			item("ancient", 1, "phase", "open", "until", 1),
		)
		f.put(item("extended", 1, "phase", "open", "until", in(3*time.Minute)))
		f.backfill()
		expect(55*time.Second, "earlier", "soon", "extended", "text", "ancient")
		records := f.changes()
		expect(10*time.Second, "extended", "text", "ancient")
		if f.changes() != records+2 {
			t.Errorf("two expired items made %d records", f.changes()-records)
		}

		f.define(byPhase, "")
		f.backfill()
		expect(3*time.Minute, "extended", "text", "ancient")
	})
}
