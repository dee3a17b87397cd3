package deploy

import (
	"fmt"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
)

// fileWith describes a single function with one trigger, which has the function's name.
func fileWith(name string, code int, on wire.TriggerSpec) *wire.AppSpec {
	spec := functionFile(name, code)
	on.Function = name
	spec.Triggers = triggerSpecs{name: on}
	return spec
}

func TestARenamedFunctionIsListedAndCanBeReplaced(t *testing.T) {
	t.Parallel()
	for kind, on := range map[string]wire.TriggerSpec{
		"schedule": {Schedule: "0 * * * *"}, "topic": {Topic: "sales"}, "stream": {Stream: "sales"}, "table": {Table: "sales"},
		"bucket": {Bucket: "sales"}, "queue": {Queue: "sales"}, "route": {Route: "/sales"},
	} {
		s := newShop(t)
		s.deploy(fileWith("old", 1, on))
		before := s.View().Trigger("shop", "old")
		p, err := PlanRelease(s.situation(), fileWith("new", 2, on))
		if hasOneOwner := kind == "queue" || kind == "route"; hasOneOwner {
			if !strings.Contains(fmt.Sprint(err), "--replaces old") {
				t.Errorf("%s: got %v", kind, err)
			}
		} else if s.must(err); len(p.Predecessors) != 1 || !p.Predecessors[0].SameEvents || p.Predecessors[0].Identical {
			t.Errorf("%s: the predecessors are %+v", kind, p.Predecessors)
		}

		renamed := fileWith("new", 2, on)
		renamed.Replaces = "old"
		if risks := s.deploy(renamed); risks != "" {
			t.Errorf("%s: the deploy asks to %s", kind, risks)
		}
		after := s.View().Triggers("shop")
		if len(after) != 1 || after[0].GetFunction() != "new" || s.live("old") != nil {
			t.Fatalf("%s: the triggers are %v", kind, after)
		}
		if hasBacklog := kind != "schedule" && kind != "route"; hasBacklog && after[0].GetBacklog() != before.GetName() {
			t.Errorf("%s: the new trigger has not taken over the backlog: %v", kind, after[0])
		}
	}
}

func TestOnlyRunningTriggersMakeAPredecessor(t *testing.T) {
	t.Parallel()
	hourly := wire.TriggerSpec{Schedule: "0 * * * *"}
	s := newShop(t)
	s.deploy(fileWith("old", 1, hourly))
	s.deploy(functionFile("other", 2))
	expect := func(want string, spec *wire.AppSpec) {
		t.Helper()
		p, err := PlanRelease(s.situation(), spec)
		s.must(err)
		got := ""
		for _, old := range p.Predecessors {
			got += fmt.Sprint(old.Function, " ", old.SameEvents, " ", old.Identical)
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	expect("old true true", fileWith("new", 1, hourly))
	expect("old false false", fileWith("new", 1, wire.TriggerSpec{Schedule: "5 * * * *"}))
	expect("old true false", fileWith("other", 2, hourly))
	expect("", functionFile("new", 1))
	staging := fileWith("new", 1, hourly)
	staging.Profile = "staging"
	expect("", staging)
	s.pause("old", true)
	expect("", fileWith("new", 1, hourly))
	s.pause("old", false)
	s.deploy(fileWith("new", 1, hourly))
	expect("", fileWith("new", 3, hourly))
}
