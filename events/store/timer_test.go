package store

import (
	"fmt"
	"slices"
	"testing"

	"github.com/covey-dev/covey/events/eventspb"
)

func TestTimerFiresOnceAtItsDateUnlessItsItemChanges(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	armed := func(keyspace, key string, at int64) *eventspb.Put {
		return &eventspb.Put{Keyspace: keyspace, Key: key, Timer: &eventspb.Timer{UnixMs: at, Queue: "q"}}
	}
	l.do(&eventspb.Txn{Puts: []*eventspb.Put{armed("k", "kept", 50), armed("k", "moved", 10), armed("k", "deleted", 10), armed("dropped", "x", 10)}})
	l.apply(&eventspb.Txn{
		Puts: []*eventspb.Put{armed("k", "moved", 51)}, Deletes: []*eventspb.Delete{{Keyspace: "k", Key: "deleted"}}, Drops: []*eventspb.Drop{{Keyspace: "dropped"}},
	}, &eventspb.Txn{FireUnixMs: 49})
	for _, want := range [][]string{{"q"}, nil} {
		if got := l.do(&eventspb.Txn{FireUnixMs: 50}).GetFired(); !slices.Equal(got, want) {
			t.Errorf("fired into %v, want %v", got, want)
		}
	}
	if got, err := l.Waiting("q", 0, 10); err != nil || len(got) != 1 || got[0].GetMessage().GetId() != "kept" || got[0].GetMessage().GetTimeUnixMs() != 50 {
		t.Errorf("the queue has %v, %v", got, err)
	}
	if next, ok, err := l.NextTimer(); next != 51 || !ok || err != nil {
		t.Errorf("the next timer is %d, %v, %v", next, ok, err)
	}
}

// fill writes n items of 100 bytes to the keyspace k.
func (l *fixture) fill(prefix string, n int) {
	txn := &eventspb.Txn{}
	for i := range n {
		txn.Puts = append(txn.Puts, &eventspb.Put{Keyspace: "k", Key: fmt.Sprintf("%s%04d", prefix, i), Value: make([]byte, 100)})
	}
	l.do(txn)
}

func TestOwnedItemsGoWithTheirOwner(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	for owner, n := range map[string]int{"expires": maxSweep + 5, "deleted": 3, "rewritten": 2} {
		l.fill(owner+"/", n)
		l.do(&eventspb.Txn{Puts: []*eventspb.Put{{Keyspace: "k", Key: owner, Owns: owner + "/"}}})
	}
	l.do(&eventspb.Txn{
		Puts:    []*eventspb.Put{{Keyspace: "k", Key: "expires", Owns: "expires/", TtlMs: 1}, {Keyspace: "k", Key: "rewritten", Owns: "rewritten/"}},
		Deletes: []*eventspb.Delete{{Keyspace: "k", Key: "deleted"}},
	})
	l.do(&eventspb.Txn{})
	l.do(&eventspb.Txn{})
	_, pending, _ := l.NextExpiry()
	if left, err := l.Range(&eventspb.RangeRequest{Keyspace: "k", Max: 10}); err != nil || pending || len(left.GetItems()) != 3 || left.GetTotal() != 3 {
		t.Errorf("%d items are left, and more to sweep is %v: %v", left.GetTotal(), pending, err)
	}
}

func TestReverseRangeCrossesEmptiedPages(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	l.fill("", 1500)
	if err := l.Sync(); err != nil {
		t.Fatal(err)
	}
	txn := &eventspb.Txn{}
	for i := range 1500 {
		if i != 300 && i != 700 && i != 1100 {
			txn.Deletes = append(txn.Deletes, &eventspb.Delete{Keyspace: "k", Key: fmt.Sprintf("%04d", i)})
		}
	}
	l.do(txn)
	for _, c := range [][3]string{{"", "", "1100 0700 0300 "}, {"", "0700", "0300 "}, {"07", "2", "0700 "}, {"", "0300", ""}} {
		page, err := l.Range(&eventspb.RangeRequest{Keyspace: "k", Prefix: c[0], After: c[1], Max: 10, Reverse: true})
		got := ""
		for _, item := range page.GetItems() {
			got += item.GetKey() + " "
		}
		if got != c[2] || err != nil {
			t.Errorf("prefix %q, after %q: got %q, %v; want %q", c[0], c[1], got, err, c[2])
		}
	}
}
