package store

import (
	"slices"
	"testing"

	"github.com/covey-dev/covey/events/eventspb"
)

func TestUniqueKeyIsHeldWhileItsMessageLives(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	expect := func(id, dedup, want string) {
		t.Helper()
		a := inGroup(callQueue, id, id)
		a.Unique, a.Dedup = "u", dedup
		if r := l.append(a).GetReceipts()[0]; r.GetId() != want || r.GetDuplicate() != (id != want) {
			t.Fatalf("%s has the receipt %v, want that of %s", id, r, want)
		}
	}
	expectOrder := func(want ...uint64) {
		t.Helper()
		if got, err := l.WithReplaceKey(callQueue, uniqueKey("u")); !slices.Equal(got, want) || err != nil {
			t.Fatalf("the messages take their turns as %v, %v; want %v", got, err, want)
		}
	}
	expect("a", "", "a")
	l.after(3 * groupRetentionMs)
	expect("b", "", "a")
	l.end(callQueue, 1, eventspb.Verdict_VERDICT_DEAD)
	expect("b", "k", "b")
	l.do(&eventspb.Txn{Redrives: []*eventspb.Redrive{{Queue: callQueue}}})
	expectOrder(2, 3)
	expect("c", "", "b")

	// A leased message that has been replaced no longer stands for new work, but keeps its place until it has stopped.
	replacing := to(callQueue, "r")
	replacing.Dedup, replacing.Replace = "k", &eventspb.Replace{Supersede: true, Original: 2, Except: []uint64{2}}
	l.append(replacing)
	expectOrder(2, 3)
	expect("c", "", "a")
	out := l.end(callQueue, 2, eventspb.Verdict_VERDICT_RETRY)
	if u := out.GetUnblocked(); len(u) != 2 || u[0].GetSeqs()[0] != 4 || u[1].GetSeqs()[0] != 3 {
		t.Errorf("the leader learns of %v, want the replacing message and the redriven one", u)
	}
	l.end(callQueue, 3, eventspb.Verdict_VERDICT_DONE)
	expect("c", "", "c")
}
