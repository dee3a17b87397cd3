package invoke

import (
	"errors"
	"testing"
	"time"

	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/test/testenv"
)

func TestCallOutlivesItsCallersDeadline(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		w := newFixture(t, nil)
		w.load = capacity.Load{Instances: 1, Free: 1}
		var seen string
		w.local = func(call *plugins.Call) (*plugins.Result, error) {
			time.Sleep(10 * time.Second)
			seen = string(call.Body)
			return answer("late"), nil
		}
		call := plugins.NewCall("r", "default", "f", "", []byte("order"))
		call.Deadline = time.Now().Add(time.Second)
		_, err := w.path.InvokeRoute(t.Context(), &call, Route{})
		if !errors.Is(err, plugins.ErrTimeout) || w.path.Entered() != 1 {
			t.Errorf("got %v, with %d calls still running", err, w.path.Entered())
		}
		clear(call.Body) // the next request reuses it
		time.Sleep(time.Minute)
		if r, _ := w.path.cfg.Records.Find("r"); r.Outcome != "ok" || !r.Disconnected || seen != "order" {
			t.Errorf("the function saw %q, and the record is %+v", seen, r)
		}
	})
}

func TestResultAtTheDeadlineIsDropped(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		w := newFixture(t, nil)
		w.load = capacity.Load{Instances: 1, Free: 1}
		w.local = func(*plugins.Call) (*plugins.Result, error) {
			time.Sleep(time.Second + dropWait/2)
			return answer("interrupted"), nil
		}
		call := plugins.NewCall("r", "default", "f", "", nil)
		call.Deadline = time.Now().Add(time.Second)
		if _, err := w.path.InvokeRoute(t.Context(), &call, Route{}); !errors.Is(err, plugins.ErrTimeout) {
			t.Errorf("got %v", err)
		}
	})
}
