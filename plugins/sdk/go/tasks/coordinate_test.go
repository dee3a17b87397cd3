package tasks

import (
	"context"
	"errors"
	"fmt"
	"testing"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/coveytest"
)

func describeGroup(ctx context.Context) string {
	ended, ok := covey.After(ctx)
	return fmt.Sprint(ok, ended)
}

// unusedTx is a transaction that must get no row.
type unusedTx struct{}

func (unusedTx) Exec(context.Context, string, ...any) (int, error) {
	return 0, errors.New("the transaction was used")
}

func TestFakePlatformGetsEverySubmission(t *testing.T) {
	t.Setenv(eagerVariable, "1")
	fake := coveytest.New()
	fake.AddFunction("work", func(_ context.Context, payload []byte) ([]byte, error) {
		if string(payload) == "2" {
			return nil, errors.New("it is broken")
		}
		return nil, nil
	})
	fake.AddFunction("sum", func(ctx context.Context, _ []byte) ([]byte, error) {
		return fmt.Appendf(nil, "%q", describeGroup(ctx)), nil
	})
	ctx, work := covey.WithPlatform(t.Context(), fake.Call), New[int, struct{}]("work")

	first, err := work.Submit(ctx, 1, WithGroup("a b"), WithUnique("k"), WithTx(unusedTx{}))
	if again, _ := work.Submit(ctx, 9, WithUnique("k")); err != nil || again.ID != first.ID || !again.Duplicate {
		t.Fatalf("the submissions return %+v, %v and %+v", first, err, again)
	}
	_, _ = work.Submit(ctx, 2, WithGroup("a b"))
	sum, _ := New[int, string]("sum").Submit(ctx, 0, WithGroup("a b"), WithAfter("a b"))
	if got, err := sum.Wait(ctx); got != "true 1 1 0 a b" || err != nil {
		t.Errorf("the call that follows the group has learnt %q, %v", got, err)
	}
	if later, _ := work.Submit(ctx, 3, WithUnique("k")); later.Duplicate || len(fake.Events("function/work")) != 3 {
		t.Errorf("after its end, the key gives %+v; the calls are %+v", later, fake.Events("function/work"))
	}
}

func TestEagerCallLearnsOfItsGroup(t *testing.T) {
	t.Setenv(eagerVariable, "1")
	work, sum := New[bool, struct{}]("work"), New[int, string]("sum")
	work.HandleErr(func(_ context.Context, fails bool) error {
		if fails {
			return errors.New("it is broken")
		}
		return nil
	})
	sum.Handle(func(ctx context.Context, _ int) (string, error) { return describeGroup(ctx), nil })
	group := fmt.Sprintf("%p", work) // the counts outlast a test
	if _, err := work.SubmitAll(t.Context(), []bool{false, true, false}, WithGroup(group)); err == nil {
		t.Error("the handler's error is lost")
	}
	call, _ := sum.Submit(t.Context(), 0, WithAfter(group))
	if got, err := call.Wait(t.Context()); got != "true 2 1 0 "+group || err != nil {
		t.Errorf("it has learnt %q, %v", got, err)
	}
}

func TestSchedulesNeedNoClusterInATest(t *testing.T) {
	t.Setenv(eagerVariable, "1")
	fake := coveytest.New()
	fake.AddFunction("report", func(context.Context, []byte) ([]byte, error) { return nil, nil })
	for name, ctx := range map[string]context.Context{"eager": t.Context(), "fake": covey.WithPlatform(t.Context(), fake.Call)} {
		report, daily := New[order, struct{}]("report"), When{Cron: "0 7 * * *", Zone: "Europe/Berlin"}
		err := errors.Join(
			report.Schedule(ctx, "b", When{Cron: "@hourly"}, order{ID: 1}), report.Schedule(ctx, "a", daily, order{}),
			report.Schedule(ctx, "b", daily, order{ID: 1<<53 + 1}, WithGroup("b"), WithUnique("b")), report.Unschedule(ctx, "a"))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		for _, bad := range []Option{WithDedup("k"), WithAfter("g"), WithTx(unusedTx{})} {
			if report.Schedule(ctx, "c", daily, order{}, bad) == nil {
				t.Errorf("%s: a schedule takes an option of a single call", name)
			}
		}
		if err := report.Unschedule(ctx, "a"); !errors.Is(err, covey.ErrNotFound) {
			t.Errorf("%s: the second deletion returns %v", name, err)
		}
		var found []string
		for s, err := range report.Schedules(ctx) {
			found = append(found, fmt.Sprint(s.Key, s.When, s.Input.ID, err))
		}
		if want := "[b{0 7 * * * Europe/Berlin} 9007199254740993 <nil>]"; fmt.Sprint(found) != want {
			t.Errorf("%s: the schedules are %v", name, found)
		}
	}
}
