package e2e

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// These cases of the conformance suite cover what a client says about duplicates, calls that follow a group, cancellations, groups and selections.

// receipt is the value of a submission with the option "receipt".
type receipt struct {
	ID        string
	Duplicate bool
}

func conformDuplicates(u sdkUser) {
	options := fields{"dedup": u.own("once"), "delay": day, "receipt": true}
	submit := op("submit", "task", 1).with(options)
	first, second := must[receipt](u, submit), must[receipt](u, submit)
	if first.Duplicate || second != (receipt{first.ID, true}) {
		u.t.Errorf("a call has the receipt %+v, and its duplicate %+v", first, second)
	}
	keyed := func(key, text string) any { return fields{"options": fields{"dedup": u.own(key)}, "text": text} }
	large := strings.Repeat("x", 2*wire.MaxSubmittedBody)
	payloads := []any{keyed("once", ""), keyed("new", ""), keyed("new", ""), keyed("new", large), keyed("large", large)}
	all := must[[]receipt](u, op("submit_all", "task", payloads).with(fields{"each": true, "delay": day, "receipt": true}))
	if want := []receipt{second, {all[1].ID, false}, {all[1].ID, true}, {all[1].ID, true}, {all[4].ID, false}}; !slices.Equal(all, want) {
		u.t.Errorf("got the receipts %+v, want %+v", all, want)
	}
	u.want(op("cancel", first.ID), true)
	if again := must[receipt](u, submit); again.Duplicate || again.ID == first.ID {
		u.t.Errorf("after the cancellation of %s, its key has got the receipt %+v", first.ID, again)
	}
}

func conformUnique(u sdkUser) {
	submit := func(options fields) receipt {
		options["receipt"] = true
		return must[receipt](u, op("submit", "task", fields{}).with(options))
	}
	keys := []string{u.own("Zoë/report")}
	if !u.is("/go/") { // it refuses what a header cannot hold
		keys = append(keys, u.own("a\r\nX-Covey-Group: b "))
	}
	for _, key := range keys {
		first := submit(fields{"unique": key, "delay": day, "group": u.own("one")})
		if second := submit(fields{"unique": key, "group": u.own("other")}); first.Duplicate || second != (receipt{first.ID, true}) {
			u.t.Errorf("a call with the key %q has the receipt %+v, and its duplicate %+v", key, first, second)
		}
		held, fresh := fields{"options": fields{"unique": key}}, fields{"options": fields{"unique": key + "2"}}
		all := must[[]receipt](u, op("submit_all", "task", []any{held, fresh, fresh}).with(fields{"each": true, "delay": day, "receipt": true}))
		if want := []receipt{{first.ID, true}, {all[1].ID, false}, {all[1].ID, true}}; !slices.Equal(all, want) {
			u.t.Errorf("got the receipts %+v, want %+v", all, want)
		}
		u.want(op("cancel", first.ID), true)
		for _, end := range []string{"cancellation", "success"} {
			next := submit(fields{"unique": key})
			if next.Duplicate {
				u.t.Errorf("after a %s, the key %q has got the receipt %+v", end, key, next)
			}
			must[any](u, op("wait", next.ID))
		}
	}
}

func conformAfter(u sdkUser) {
	group, asks := u.own("Müller & Söhne"), fields{"after": true}
	submit := func(options fields) string { return must[string](u, op("submit", u.callee(), asks).with(options)) }
	parked := u.submit(nil, fields{"group": group, "delay": day})
	must[any](u, op("submit_all", "task", []any{fields{}, fields{}, fields{}, fields{"needs": "nothing"}, fields{"needs": "nothing"}}).with(fields{"group": group}))
	followers := []string{submit(fields{"after": group})}
	// These are in the group that they follow, and wait neither for themselves nor for each other.
	followers = append(followers, must[[]string](u, op("submit_all", "task", []any{asks, asks}).with(fields{"group": group, "after": group}))...)
	u.want(op("status", followers[0]), fields{"status": "waiting", "wait_reason": "delayed", "after": group})
	u.want(op("cancel", parked), true)
	for _, id := range followers {
		u.want(op("wait", id), fields{"group": group, "succeeded": 3, "failed": 2, "cancelled": 1})
	}
	u.want(op("wait", submit(fields{"after": u.own("empty")})), fields{"group": u.own("empty"), "succeeded": 0, "failed": 0, "cancelled": 0})
	u.want(op("wait", submit(nil)), nil)
}

func conformCancellation(u sdkUser) {
	delayed := u.submit(nil, fields{"delay": day})
	u.want(op("status", delayed), fields{"status": "waiting", "wait_reason": "delayed"})
	u.want(op("cancel", delayed), true)
	if u.is("-fake/") { // it runs a call only while the test waits for it
		return
	}
	running := u.submit(fields{"sleep": 50}, nil)
	status := func() wire.Invocation { return must[wire.Invocation](u, op("status", running)) }
	testenv.Until(u.t, "the call runs", func() bool { return status().Status == wire.InvocationRunning })
	u.want(op("cancel", running), true)
	if s := status(); s.Status != wire.InvocationCancelled && !s.Cancelling {
		u.t.Errorf("after its cancellation, the call has the status %+v", s)
	}
	u.fails(op("wait", running), "Cancelled")
}

func conformInheritance(u sdkUser) {
	parent, other, task := u.own("parent"), u.own("other"), u.callee()
	// handle performs steps in the handler of a call of a group.
	handle := func(group string, steps ...step) []outcome {
		id := must[string](u, op("submit", task, fields{"steps": steps}).with(fields{"group": group}))
		result := must[struct {
			Group    string
			Outcomes []outcome
		}](u, op("wait", id))
		if result.Group != group || slices.ContainsFunc(result.Outcomes, func(o outcome) bool { return o.Error != nil }) {
			text, _ := json.Marshal(result)
			u.t.Fatalf("the handler of a call of the group %q has returned %s", group, text)
		}
		return result.Outcomes
	}
	for want, options := range map[string]fields{parent: nil, other: {"group": other}, "": {"group": ""}} {
		one, many := op("submit", "task", fields{}).with(options), op("submit_all", "task", []any{fields{}}).with(options)
		for _, o := range handle(parent, one, many, op("send", fields{}).on("queue", "chores").with(options))[:2] {
			if got := must[struct{ Group string }](u, op("status", strings.Trim(string(o.Value), `[]"`))); got.Group != want {
				u.t.Errorf("with the options %v, a handler's call has the group %q", options, got.Group)
			}
		}
	}
	if !u.is("-fake/") { // it counts no messages
		u.want(op("counts").on("group", parent), fields{"total": 3 + 3})
		u.want(op("counts").on("group", other), fields{"total": 3})
	}
	handle("", op("send", 1).on("topic", "news").with(fields{"group": ""}))
	joined := u.own("joined")
	outcomes := handle(joined, op("send", 1).on("topic", "news"), op("submit", "task", fields{}), op("wait").on("group", joined))
	var counts wire.Group
	if err := json.Unmarshal(outcomes[2].Value, &counts); err != nil || counts.Succeeded != 1 {
		u.t.Errorf("a handler's wait for its own group has returned %s", outcomes[2].Value)
	}
}

func conformSelectors(u sdkUser) {
	group := u.own("group")
	selection := func(name string, conditions fields) step { return op(name).on("select", "").with(conditions) }
	names := []string{"task", "task:live", "task@default", "task@default:live"}
	switch {
	case u.is("/go/"):
		names = []string{"task", "task:live", "default/task", "default/task:live"}
	case u.is("-fake/"): // it has no apps
		names = names[:2]
	}
	for _, name := range names {
		must[string](u, op("submit", name, 1).with(fields{"group": group, "delay": day}))
		conditions := fields{"function": name, "group": group, "status": "waiting"}
		if listed := must[[]any](u, selection("list", conditions)); len(listed) != 1 {
			u.t.Errorf("the name %s selects %v", name, listed)
		}
		u.want(selection("cancel", conditions), 1)
	}
	elsewhere := "task@absent"
	if u.is("/go/") {
		elsewhere = "absent/task"
	}
	for _, name := range []string{"list", "cancel", "delete"} {
		u.fails(selection(name, fields{"function": "absent"}), "NotFound")
		if o := u.try(selection(name, fields{"function": elsewhere, "group": group})); o.Error == nil {
			u.t.Errorf("%s of another app's function has returned %s", name, o.Value)
		}
		if !u.is("/go/") { // it cannot tell an empty field from a missing one
			u.fails(selection(name, fields{"function": "task", "group": ""}), "InvalidRequest")
		}
	}
	u.fails(selection("delete", fields{}), "InvalidRequest")

	group = u.own("results")
	ended, waiting := u.submit(fields{}, fields{"group": group}), u.submit(nil, fields{"group": group, "delay": day})
	must[any](u, op("wait", ended))
	u.want(op("delete").on("group", group), 1)
	u.fails(op("status", ended), "NotFound")
	u.want(op("status", waiting), fields{"status": "waiting"})
}
