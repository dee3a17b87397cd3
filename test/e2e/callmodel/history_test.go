package callmodel

import (
	"strings"
	"testing"
)

// unanswered marks a request whose outcome is unknown.
type unanswered struct{ Event }

// inOrder returns a history in which each event ends before the next one starts.
func inOrder(disturbed bool, events ...Event) History {
	h := History{Disturbed: disturbed}
	for i, e := range events {
		r := Record{Start: int64(2*i + 1), End: int64(2*i + 2), Events: []Event{e}}
		switch e := e.(type) {
		case unanswered:
			r.End, r.Events = Unanswered, []Event{e.Event}
		case Affect:
			r.Events = []Event{e.Selection, e}
		}
		h.Records = append(h.Records, r)
	}
	return h
}

// Each case has a history, a last event that the model must allow, and one that it must reject.
func TestModelTellsRightFromWrong(t *testing.T) {
	t.Parallel()
	plain, ordered, parked := &Options{Group: "g"}, &Options{Group: "g", OrderKey: "o"}, &Options{Group: "g", OrderKey: "o", Parked: true}
	keyed, elsewhere, replacing := &Options{Group: "g", Dedup: "k"}, &Options{Group: "h", Dedup: "k"}, &Options{Group: "g", Dedup: "k", Replace: true}
	unique, uniqueElsewhere := &Options{Group: "g", Unique: "u"}, &Options{Group: "h", Unique: "u"}
	follower, inside := &Options{Group: "h", After: "g"}, &Options{Group: "g", After: "g"}
	told := func(id ID, run Run, n Counts) Begin { return Begin{Call: id, Run: run, Followed: n} }
	submit := func(id ID, o *Options) Event { return Submit{Call: id, Options: o, Got: id} }
	duplicate := func(id, of ID, o *Options) Event { return Submit{Call: id, Options: o, Got: of, Duplicate: true} }
	begin := func(id ID, run Run) Begin { return Begin{Call: id, Run: run} }
	is := func(id ID, s Status, result Run) Event { return Read{Call: id, Status: s, Result: result} }
	cancelAll := func(n int) Event { return Affect{Selection{Request: 1, Group: "g"}, n} }
	redrive := func(n int) Event { return Affect{Selection{Request: 2, Redrive: true, Group: "g"}, n} }
	first, frozen := begin(1, 1), Begin{Call: 1, Run: 1, Faulty: true}
	cancel, succeed, fail, giveUp := Cancel{1, true}, Return{first, Success}, Return{first, Error}, Return{first, FinalError}

	for _, c := range []struct {
		name         string
		disturbed    bool
		before       []Event
		right, wrong Event
	}{
		{"an accepted call exists", true, []Event{submit(1, plain)}, is(1, Waiting, 0), is(1, Absent, 0)},
		{"a call succeeds only by its handler", true, []Event{submit(1, plain), first}, is(1, Running, 0), is(1, Succeeded, 1)},
		{"a call fails only by its handler", false, []Event{submit(1, plain)}, is(1, Running, 0), is(1, Failed, 0)},
		{"a delayed call waits", true, []Event{submit(1, parked)}, is(1, Waiting, 0), frozen},
		{"a success is not repeated", false, []Event{submit(1, plain), first, succeed}, is(1, Succeeded, 1), begin(1, 2)},
		{"an error is retried", false, []Event{submit(1, plain), first, fail}, begin(1, 2), is(1, Failed, 1)},
		{"attempts run out", false, []Event{submit(1, plain), first, fail, begin(1, 2), Return{begin(1, 2), Error}}, is(1, Failed, 2), begin(1, 3)},
		{"cancel finds a live call", true, []Event{submit(1, parked)}, cancel, Cancel{1, false}},
		{"true holds against a success", true, []Event{submit(1, plain), first, cancel, succeed}, is(1, Cancelled, 0), is(1, Succeeded, 1)},
		{"true prevents a retry", true, []Event{submit(1, plain), first, cancel, fail}, is(1, Cancelled, 0), begin(1, 2)},
		{"only an earlier lease begins", true, []Event{submit(1, plain), cancel, submit(2, parked), Cancel{2, true}}, first, begin(2, 1)},
		{"false keeps the outcome", true, []Event{submit(1, plain), first, succeed, Cancel{1, false}}, is(1, Succeeded, 1), is(1, Cancelled, 0)},
		{"an unanswered cancel may happen once", true, []Event{submit(1, plain), unanswered{Cancel{Call: 1}}, is(1, Waiting, 0), is(1, Cancelled, 0)}, Cancel{1, false}, is(1, Waiting, 0)},
		{"calls keep their order", false, []Event{submit(1, ordered), submit(2, ordered)}, first, begin(2, 1)},
		{"a cancelled call holds its key", true, []Event{submit(1, ordered), submit(2, ordered), first, cancel, begin(2, 2)}, is(1, Cancelled, 0), succeed},
		{"only a frozen node overlaps", true, []Event{submit(1, ordered), frozen, begin(1, 2), begin(1, 3)}, Return{frozen, Success}, Return{begin(1, 2), Success}},
		{"a cancelled call outlasts its handler", false, []Event{submit(1, plain), first, cancel, is(1, Cancelled, 0)}, Cancel{1, false}, succeed},
		{"a selection starts no call", true, []Event{submit(1, parked), submit(2, ordered), cancelAll(2)}, is(2, Cancelled, 0), begin(2, 1)},
		{"a selection takes every match", false, []Event{submit(1, parked), submit(2, ordered), submit(3, elsewhere)}, cancelAll(2), cancelAll(1)},
		{"keys count across groups", false, []Event{submit(1, keyed)}, duplicate(2, 1, elsewhere), submit(2, elsewhere)},
		{"cancelling frees the key", false, []Event{submit(1, keyed), first, cancel}, submit(2, keyed), duplicate(2, 1, keyed)},
		{"a repetition makes no call", false, []Event{submit(1, keyed), cancel, is(1, Cancelled, 0), submit(1, keyed)}, is(1, Cancelled, 0), is(1, Waiting, 0)},
		{"nor after a replacement", false, []Event{submit(1, keyed), submit(2, replacing), is(2, Running, 0), Cancel{2, true}, submit(1, keyed)}, Read{1, Cancelled, false, 2, 0}, is(1, Waiting, 0)},
		{"replace finds a redriven call", false, []Event{submit(1, keyed), first, giveUp, redrive(1), begin(1, 2), submit(2, replacing)}, Read{1, Running, false, 2, 0}, is(1, Running, 0)},
		{"a superseded call is not retried", true, []Event{submit(1, keyed), first, submit(2, replacing), fail}, begin(2, 2), begin(1, 2)},
		{"a superseded call may succeed", false, []Event{submit(1, keyed), first, submit(2, replacing), succeed}, Read{1, Succeeded, false, 2, 1}, Read{1, Cancelled, false, 2, 0}},
		{"a replaced call names the newer one", false, []Event{submit(1, keyed), first, submit(2, replacing), fail}, Read{1, Cancelled, false, 2, 0}, is(1, Cancelled, 0)},
		{"the last call waits for the attempt", true, []Event{submit(1, keyed), first, submit(2, replacing), submit(3, replacing), begin(3, 2)}, Read{2, Cancelled, false, 3, 0}, fail},
		{"replace drops a dead letter", false, []Event{submit(1, keyed), first, giveUp, is(1, Failed, 1), submit(2, replacing)}, redrive(0), redrive(1)},
		{"a redriven call goes last", false, []Event{submit(1, ordered), submit(2, ordered), first, giveUp, redrive(1)}, begin(2, 2), begin(1, 2)},
		{"redriven calls keep their order", false, []Event{submit(2, ordered), submit(1, ordered), begin(2, 2), Return{begin(2, 2), FinalError}, first, giveUp, redrive(2)}, begin(2, 3), begin(1, 3)},
		{"a unique key counts across groups", false, []Event{submit(1, unique), first}, duplicate(2, 1, uniqueElsewhere), submit(2, uniqueElsewhere)},
		{"a unique key outlasts an error", false, []Event{submit(1, unique), first, fail}, duplicate(2, 1, unique), submit(2, unique)},
		{"an ended call frees its unique key", false, []Event{submit(1, unique), first, giveUp, is(1, Failed, 1)}, submit(2, unique), duplicate(2, 1, unique)},
		{"so does a cancelled one", false, []Event{submit(1, unique), first, cancel}, submit(2, unique), duplicate(2, 1, unique)},
		{"unique calls never overlap", false, []Event{submit(1, unique), first, cancel, submit(2, unique), begin(2, 2)}, is(1, Cancelled, 0), succeed},
		{"nor after a redrive", false, []Event{submit(1, unique), first, giveUp, submit(2, unique), redrive(1)}, begin(2, 2), begin(1, 2)},
		{"a call waits for its group", true, []Event{submit(1, parked), submit(2, follower)}, is(2, Waiting, 0), begin(2, 1)},
		{"it learns the counts", false, []Event{submit(1, plain), submit(2, follower), first, giveUp}, told(2, 2, Counts{Failed: 1}), told(2, 2, Counts{Succeeded: 1})},
		{"later calls change nothing", false, []Event{submit(1, parked), submit(2, follower), cancel, submit(3, parked), Cancel{3, true}}, told(2, 1, Counts{Cancelled: 1}), told(2, 1, Counts{Cancelled: 2})},
		{"followers do not wait for each other", false, []Event{submit(1, parked), submit(2, inside), submit(3, inside), cancel, told(2, 1, Counts{Cancelled: 1})}, told(3, 2, Counts{Cancelled: 1}), begin(3, 2)},
		{"a released call is unfinished", false, []Event{submit(1, plain), submit(2, &Options{Group: "g", After: "g", Parked: true}), first, succeed, submit(3, follower), Cancel{2, true}}, told(3, 2, Counts{Succeeded: 1, Cancelled: 1}), told(3, 2, Counts{Cancelled: 1})},
		{"a request counts as a whole", false, []Event{Submit{Call: 1, Options: follower, Got: 1, More: true}, submit(2, parked)}, is(1, Waiting, 0), first},
		{"counts agree with statuses", true, []Event{submit(1, plain), first, cancel, succeed}, Count{"g", Counts{Cancelled: 1}}, Count{"g", Counts{Succeeded: 1}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			if err := inOrder(c.disturbed, append(c.before, c.right)...).Check(); err != nil {
				t.Error(err)
			}
			h := inOrder(c.disturbed, append(c.before, c.wrong)...)
			if err := h.Check(); err == nil || !strings.Contains(err.Error(), "=> "+h.Records[len(c.before)].String()) {
				t.Errorf("want the last event rejected, got %v", err)
			}
		})
	}
}

func TestOnlyOverlappingRequestsChangePlaces(t *testing.T) {
	t.Parallel()
	h := inOrder(false, Read{Call: 1, Status: Waiting}, Submit{Call: 1, Options: &Options{}, Got: 1})
	if h.Check() == nil {
		t.Error("a call may be seen before its submission")
	}
	h.Records[0].End = h.Records[1].End + 1
	if err := h.Check(); err != nil {
		t.Error(err)
	}
}
