package contract

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// checker collects what breaks the contract.
type checker struct{ errs []error }

func (c *checker) is(what string, err, want error) {
	if !errors.Is(err, want) {
		c.errs = append(c.errs, fmt.Errorf("%s: got the error %v, want %v", what, err, want))
	}
}

func (c *checker) equal(what string, got, want any) {
	if fmt.Sprint(got) != fmt.Sprint(want) {
		c.errs = append(c.errs, fmt.Errorf("%s: got %.200v, want %v", what, got, want))
	}
}

// CheckCalls submits calls of [Other] through the SDK, and follows them.
func CheckCalls(ctx context.Context) error {
	c := new(checker)
	c.debounce(ctx)
	c.group(ctx)
	c.duplicates(ctx)
	c.inheritance(ctx)
	return errors.Join(c.errs...)
}

func (c *checker) debounce(ctx context.Context) {
	edit := []covey.EventOption{covey.WithDedup("doc"), covey.WithReplace(), covey.WithKey("doc"), covey.WithPriority(covey.High)}
	first, err := covey.Submit(ctx, "other", "first", append(edit, covey.WithDelay(300*24*time.Hour))...)
	c.is("submit", err, nil)
	last, err := covey.Submit(ctx, "other", "last", edit...)
	c.is("replace", err, nil)
	s, err := covey.Status(ctx, first)
	c.equal("status", []any{s.Status, s.ReplacedBy, s.Key, s.Priority, err}, []any{"cancelled", last, "doc", "high", nil})
	_, err = covey.Wait(ctx, first)
	c.is("wait for a replaced call", err, covey.ErrCancelled)
	output, err := covey.Wait(ctx, last)
	c.equal("wait", []any{string(output), err}, []any{"last", nil})
	c.is("cancel an ended call", covey.Cancel(ctx, last), covey.ErrNotFound)
	_, err = covey.Status(ctx, "unknown")
	c.is("status of an unknown call", err, covey.ErrNotFound)
	c.is("progress", covey.Progress(ctx, 0.5), nil)
	c.equal("too much progress", covey.Progress(ctx, strings.Repeat("x", 5000)) != nil, true)
}

func (c *checker) group(ctx context.Context) {
	const name = "Müller & Söhne/1"
	g, later := covey.Group(name), covey.WithDelay(time.Hour)
	ids, err := covey.SubmitAll(ctx, "other", []covey.Submission{
		{Payload: "a", Options: []covey.EventOption{covey.WithDedup("a")}},
		{Payload: "again", Options: []covey.EventOption{covey.WithDedup("a")}},
		{Payload: "refused", Options: []covey.EventOption{covey.WithPriority("urgent")}},
		{Payload: strings.Repeat("large", 10_000)},
		{Payload: "fail for good"},
		{Payload: "b", Options: []covey.EventOption{later}},
		{Payload: "c", Options: []covey.EventOption{later, covey.WithGroup("another")}},
	}, covey.WithGroup(name))
	c.equal("submit all", []any{ids[0] == ids[1], ids[2], strings.HasPrefix(fmt.Sprint(err), "call 2: InvalidRequest: the priority")}, []any{true, "", true})
	c.is("cancel", covey.Cancel(ctx, ids[5]), nil)
	counts, err := g.Wait(ctx)
	c.equal("wait for the group", []any{counts, err}, []any{covey.Counts{Succeeded: 2, Failed: 1, Cancelled: 1, Total: 4}, nil})
	_, err = covey.Wait(ctx, ids[4])
	c.is("wait for a failure", err, covey.ErrFailed)
	c.equal("its error", strings.HasSuffix(fmt.Sprint(err), "NoWings: it cannot fly"), true)
	var failed []string
	for call, err := range covey.Select(covey.Selector{Group: name, ErrorType: "NoWings"}).List(ctx) {
		if c.is("list", err, nil); err == nil {
			failed = append(failed, call.ID)
		}
	}
	c.equal("list", failed, ids[4:5])
	n, err := g.Redrive(ctx)
	c.equal("redrive", []any{n, err}, []any{1, nil})
	_, err = covey.Group("").Cancel(ctx)
	c.equal("cancel a group without a name", err != nil, true)
	n, err = covey.Group("another").Cancel(ctx)
	c.equal("cancel a group", []any{n, err}, []any{1, nil})
}

func (c *checker) duplicates(ctx context.Context) {
	later := []covey.EventOption{covey.WithDelay(time.Hour), covey.WithGroup("reminders")}
	key := append(later, covey.WithDedup("reminder"))
	first, err := covey.SubmitWithReceipt(ctx, "other", "first", key...)
	c.equal("submit with a key", []any{first.Duplicate, err}, []any{false, nil})
	s, err := covey.Status(ctx, first.ID)
	c.equal("status of a delayed call", []any{s.Status, s.WaitReason, err}, []any{"waiting", "delayed", nil})
	duplicate := covey.Receipt{ID: first.ID, Duplicate: true}
	second, err := covey.SubmitWithReceipt(ctx, "other", "second", key...)
	c.equal("submit a duplicate", []any{second, err}, []any{duplicate, nil})
	twin := covey.Submission{Payload: "twin", Options: []covey.EventOption{covey.WithDedup("twin")}}
	all, err := covey.SubmitAllWithReceipts(ctx, "other", []covey.Submission{{Payload: "third"}, twin, twin}, key...)
	c.equal("submit duplicates together", []any{all, err}, []any{[]covey.Receipt{duplicate, {ID: all[1].ID}, {ID: all[1].ID, Duplicate: true}}, nil})

	n, err := covey.Select(covey.Selector{Function: "other:live", Group: "reminders"}).Cancel(ctx)
	c.equal("cancel by a name with an alias", []any{n, err}, []any{2, nil})
	_, err = covey.Select(covey.Selector{Function: "missing"}).Cancel(ctx)
	c.is("cancel the calls of an unknown function", err, covey.ErrNotFound)
	again, err := covey.SubmitWithReceipt(ctx, "other", "again", covey.WithDedup("reminder"), covey.WithGroup("again"))
	c.equal("submit after a cancellation", []any{again.Duplicate, again.ID == first.ID, err}, []any{false, false, nil})

	_, err = covey.Wait(ctx, again.ID)
	c.is("wait for that call", err, nil)
	n, err = covey.Group("again").Delete(ctx)
	c.equal("delete", []any{n, err}, []any{1, nil})
	_, err = covey.Status(ctx, again.ID)
	c.is("status of a deleted call", err, covey.ErrNotFound)
	_, err = covey.Select(covey.Selector{}).Delete(ctx)
	c.equal("delete everything", err != nil, true)
}

func (c *checker) inheritance(ctx context.Context) {
	id, err := covey.Submit(ctx, "other", "fan out", covey.WithGroup("acme"))
	c.is("submit a parent", err, nil)
	output, err := covey.Wait(ctx, id)
	c.equal("the groups of a call and its children", []any{string(output), err}, []any{`["acme" "acme" "" "globex"] 1`, nil})
}

// fanOut submits three calls, and waits for its own group. It returns its group and theirs, and how many of its group have succeeded.
func fanOut(ctx context.Context) ([]byte, error) {
	groups := []string{covey.FromContext(ctx).Group}
	for _, options := range [][]covey.EventOption{nil, {covey.WithGroup("globex"), covey.WithGroup("")}, {covey.WithGroup(""), covey.WithGroup("globex")}} {
		id, err := covey.Submit(ctx, "other", "child", options...)
		if err != nil {
			return nil, err
		}
		s, err := covey.Status(ctx, id)
		if err != nil {
			return nil, err
		}
		groups = append(groups, s.Group)
	}
	counts, err := covey.Group(groups[0]).Wait(ctx)
	return fmt.Appendf(nil, "%q %d", groups, counts.Succeeded), err
}

// Chain reports its depth as its progress, and schedules itself until its payload has no x left. It returns the ID of its next run.
func Chain(ctx context.Context, payload []byte) ([]byte, error) {
	err := covey.Progress(ctx, covey.FromContext(ctx).Depth)
	rest, more := strings.CutPrefix(string(payload), "x")
	if err != nil || !more {
		return nil, err
	}
	id, err := covey.Submit(ctx, "chain", rest, covey.WithDelay(time.Second))
	return []byte(id), err
}
