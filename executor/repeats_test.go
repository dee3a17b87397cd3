package executor

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/test/testenv"
)

// returnsWhenCancelled is a handler that waits for the end of its context, unless its request is "quick".
func returnsWhenCancelled(after time.Duration, child bool) func(context.Context, *fakeInstance, *plugins.Call) (*plugins.Result, error) {
	return func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
		if call.RequestID == "quick" {
			return echo(ctx, f, call)
		}
		f.set(func() { f.hasChildren = child })
		<-ctx.Done()
		select {
		case <-time.After(after):
		case <-f.gone:
		}
		return nil, ctx.Err()
	}
}

func TestTimeoutSparesOnlyAHandlerThatHasStopped(t *testing.T) {
	for _, c := range []struct {
		name, runtime string
		after         time.Duration
		child         bool
		living        int
	}{
		{"prompt", "go", cancelGrace / 2, false, 1},
		{"slow", "go", 2 * cancelGrace, false, 0},
		{"with a child", "go", 0, true, 0},
		{"in a runtime that cannot cancel", "plugin", 0, false, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			onFakes(t, withHandler(returnsWhenCancelled(c.after, c.child)), func(t *testing.T, r *rig) {
				if err := r.call(t.Context(), testSpec(func(s *Spec) { s.Runtime = c.runtime }), "r"); !errors.Is(err, plugins.ErrTimeout) {
					t.Errorf("got %v", err)
				}
				if n := r.l.living(); n != c.living {
					t.Errorf("%d instances when the timeout was reported", n)
				}
			})
		})
	}
}

func TestInstanceThatOnlyTimesOutIsReplaced(t *testing.T) {
	onFakes(t, withHandler(returnsWhenCancelled(0, false)), func(t *testing.T, r *rig) {
		for _, timeouts := range []int{maxTimeoutsInARow - 1, maxTimeoutsInARow - 1, maxTimeoutsInARow} {
			var before string
			for range timeouts {
				resp, _ := r.Invoke(t.Context(), testSpec(), request("r"))
				before = resp.Instance
			}
			resp, err := r.Invoke(t.Context(), testSpec(), request("quick"))
			if err != nil || (resp.Instance != before) != (timeouts == maxTimeoutsInARow) {
				t.Errorf("after %d timeouts in %s: %+v, %v", timeouts, before, resp, err)
			}
		}
	})
}

func TestWarningsNameFrequentTimeoutsUntilTheyEnd(t *testing.T) {
	onFakes(t, withHandler(returnsWhenCancelled(0, false)), func(t *testing.T, r *rig) {
		spec := testSpec(func(s *Spec) { s.Timeout = time.Second })
		timeOutOneIn := func(calls int) {
			for range frequentTimeouts {
				for range calls - 1 {
					_ = r.call(t.Context(), spec, "quick")
				}
				_ = r.call(t.Context(), spec, "r")
			}
		}
		want := func(named bool) {
			t.Helper()
			if said := fmt.Sprint(r.Warnings()); strings.Contains(said, "often times out") != named {
				t.Errorf("the warnings are %s", said)
			}
		}
		timeOutOneIn(2 * timeoutShare)
		want(false)
		timeOutOneIn(20)
		want(true)
		time.Sleep(minCalm)
		want(false)
	})
}

func TestSlowLeakIsNamedBetweenItsKills(t *testing.T) {
	testenv.FakeTime(t, func(t *testing.T) {
		var kills incidents
		for i, want := range []bool{false, false, true, true} {
			kills.add(repeatedKills, 0)
			time.Sleep(20 * time.Minute)
			if _, _, named := kills.ongoing(repeatedKills, killsWithin); named != want {
				t.Errorf("after %d kills: %t", i+1, named)
			}
		}
		time.Sleep(20 * time.Minute)
		if _, _, named := kills.ongoing(repeatedKills, killsWithin); named {
			t.Error("it is named although two kills have not come")
		}
	})
}
