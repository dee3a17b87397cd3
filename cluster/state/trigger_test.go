package state

import (
	"slices"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// eventHarness returns a cluster with some functions and sources.
func eventHarness(t testing.TB) *harness {
	l := newHarness(t)
	l.ok(deploy("pack"))
	l.ok(deploy("bill"))
	l.ok(putSource(QueueSource, "orders"))
	l.ok(putSource(TopicSource, "sales"))
	return l
}

func names(triggers []*clusterpb.Trigger) string {
	var all []string
	for _, t := range triggers {
		all = append(all, t.GetName())
	}
	return strings.Join(all, " ")
}

func TestTriggerIndex(t *testing.T) {
	t.Parallel()
	l := eventHarness(t)
	l.ok(putTrigger("a", "pack", TopicSource, "sales"))
	l.ok(putTrigger("b", "bill", TopicSource, "sales"))
	l.ok(putTrigger("c", "pack", QueueSource, "orders"))
	l.ok(putTrigger("d", "pack", "", "", everyMinute))
	l.ok(putTrigger("e", "pack", "", "", asyncCalls))
	l.ok(putTrigger("f", "bill", "", "", routeTo("/f")))
	v, pack := l.view(), FunctionKey{"shop", "pack"}
	for _, c := range []struct{ what, got, want string }{
		{"topic", names(slices.Collect(v.SourceTriggers(SourceKey{TopicSource, "shop", "sales"}))), "a b"},
		{"queue", names(slices.Collect(v.SourceTriggers(SourceKey{QueueSource, "shop", "orders"}))), "c"},
		{"function", names(slices.Collect(v.FunctionTriggers(pack))), "a c d e"},
		{"schedules", names(slices.Collect(v.Schedules())), "d"},
		{"routes", names(slices.Collect(v.Routes("shop"))), "f"},
		{"routes of another app", names(slices.Collect(v.Routes("sho"))), ""},
		{"async", v.AsyncTrigger(pack).GetName(), "e"},
		{"no async", v.AsyncTrigger(FunctionKey{"shop", "bill"}).GetName(), ""},
	} {
		if c.got != c.want {
			t.Errorf("%s: found %q, want %q", c.what, c.got, c.want)
		}
	}
	// A trigger that moves to another source leaves the old one.
	l.ok(putTrigger("a", "bill", "", "", everyMinute))
	v = l.view()
	if got := names(slices.Collect(v.SourceTriggers(SourceKey{TopicSource, "shop", "sales"}))); got != "b" {
		t.Errorf("the topic still has %q", got)
	}
	if got := names(slices.Collect(v.FunctionTriggers(pack))); got != "c d e" {
		t.Errorf("the function still has %q", got)
	}
}

func TestQueueAndAsyncCallsHaveOneTriggerEach(t *testing.T) {
	t.Parallel()
	l := eventHarness(t)
	l.ok(putTrigger("a", "pack", QueueSource, "orders"))
	l.ok(putTrigger("b", "pack", "", "", asyncCalls))
	l.no(putTrigger("c", "bill", QueueSource, "orders"), codeExists, `"a" already consumes these events`)
	l.no(putTrigger("c", "pack", "", "", asyncCalls), codeExists, `"b" already consumes these events`)
	l.ok(putTrigger("a", "bill", QueueSource, "orders"))
}

func TestTriggersBlockDeletion(t *testing.T) {
	t.Parallel()
	l := eventHarness(t)
	l.ok(putTrigger("a", "pack", QueueSource, "orders", func(t *clusterpb.Trigger) {
		t.OnFailure = &clusterpb.Destination{Kind: "topic", Name: "sales"}
		t.OnSuccess = &clusterpb.Destination{Kind: "function", Name: "bill:live"}
	}))
	l.no(deleteSource(QueueSource, "orders", false), codeInUse, "a")
	l.no(deleteSource(TopicSource, "sales", false), codeInUse, "a")
	l.no(deleteFunction("pack"), codeInUse, "a")
	l.no(deleteFunction("bill"), codeInUse, "a")
	l.ok(deleteSource(TopicSource, "sales", true))
	if l.view().Trigger("shop", "a") == nil {
		t.Fatal("a trigger went with its destination")
	}
	l.ok(deleteSource(QueueSource, "orders", true))
	if v := l.view(); len(v.Triggers("")) != 0 || v.bound.Len() != 0 {
		t.Fatal("the trigger stayed without its source")
	}
	l.ok(deleteFunction("pack"))
}

func TestTriggersThatLeadNowhereAreRefused(t *testing.T) {
	t.Parallel()
	l := eventHarness(t)
	l.no(putTrigger("a", "none", QueueSource, "orders"), codeNotFound, "no function")
	l.no(putTrigger("a", "pack", QueueSource, "none"), codeNotFound, "no queue shop/none")
	for words, change := range map[string]func(*clusterpb.Trigger){
		"function is missing":     func(t *clusterpb.Trigger) { t.Function = "" },
		"event source is missing": func(t *clusterpb.Trigger) { t.From = nil },
		"is larger than":          func(t *clusterpb.Trigger) { t.Pattern = strings.Repeat("x", maxTriggerBytes) },
		"cannot have a function": func(t *clusterpb.Trigger) {
			routeTo("/")(t)
			t.GetRoute().Response = &clusterpb.StaticResponse{Status: 200}
		},
	} {
		l.no(putTrigger("a", "pack", QueueSource, "orders", change), codeInvalid, words)
	}
	l.no(putSource("cloud", "x"), codeInvalid, "not a kind")
	l.no(putSource(QueueSource, "a/b"), codeInvalid, "name")
}

func TestRevisionsGuardSourcesAndTriggers(t *testing.T) {
	t.Parallel()
	l := eventHarness(t)
	put := putTrigger("a", "pack", QueueSource, "orders")
	first := l.ok(put).GetRevision()
	created := l.view().Trigger("shop", "a").GetCreatedUnixMs()
	bound := l.view().Trigger("shop", "a").GetBoundUnixMs()
	put.GetPut().CreateOnly = true
	l.no(put, codeExists, "already exists")
	put.GetPut().CreateOnly, put.GetPut().ExpectedRevision = false, first
	if l.ok(put).GetRevision() <= first || l.view().Trigger("shop", "a").GetCreatedUnixMs() != created {
		t.Fatal("the change has no revision of its own, or lost when the trigger was made")
	}
	l.no(put, codeConflict, "read it again")
	if l.view().Trigger("shop", "a").GetBoundUnixMs() != bound {
		t.Fatal("a change of settings counts as a new source")
	}
	l.ok(putTrigger("a", "pack", TopicSource, "sales"))
	if l.view().Trigger("shop", "a").GetBoundUnixMs() <= bound {
		t.Fatal("a new source does not count as one")
	}
	l.ok(deleteTrigger("a"))
	l.no(put, codeNotFound, "no trigger shop/a")
	source := putSource(QueueSource, "orders")
	source.GetPut().ExpectedRevision = 1
	l.no(source, codeConflict, "read it again")
}

func TestLookupsOfTriggersDoNotAllocate(t *testing.T) {
	l := eventHarness(t)
	l.ok(putTrigger("a", "pack", QueueSource, "orders"))
	l.ok(putTrigger("b", "pack", "", "", asyncCalls))
	v, before := l.view(), l.view()
	allocs := testing.AllocsPerRun(100, func() {
		if v.QueueTrigger("shop", "orders") == nil || v.AsyncTrigger(FunctionKey{"shop", "pack"}) == nil ||
			v.Trigger("shop", "a") == nil || v.Source(SourceKey{QueueSource, "shop", "orders"}) == nil || !v.SameTriggers(before) {
			t.Fatal("something is missing")
		}
	})
	if allocs != 0 {
		t.Fatalf("%v allocations", allocs)
	}
	l.ok(deploy("pack"))
	if !l.view().SameTriggers(before) {
		t.Fatal("a deploy counts as a change of triggers")
	}
	l.ok(deleteTrigger("a"))
	if l.view().SameTriggers(before) {
		t.Fatal("a deleted trigger goes unnoticed")
	}
}

func TestEventsBootstrapNodeIsChosenOnce(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(member("n1"))
	l.ok(member("n2"))
	l.no(bootstrapEvents("n3"), clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND, "n3")
	l.ok(bootstrapEvents("n2"))
	l.no(bootstrapEvents("n1"), clusterpb.RefusalCode_REFUSAL_CODE_EXISTS, "n2")
	if got := l.view().EventsBootstrapNode(); got != "n2" {
		t.Fatalf("events bootstrap node is %q, want n2", got)
	}
	if got := l.view().ForNewCluster("other").EventsBootstrapNode(); got != "" {
		t.Fatalf("restored cluster kept the events bootstrap node %q", got)
	}
}
