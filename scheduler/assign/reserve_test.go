package assign

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/test/testenv"
)

// worker models a well-behaved node. It starts no calls beyond its known share or after
// its lease has expired.
type worker struct {
	id     string
	share  int
	synced time.Time
	index  state.Index
	begun  []time.Time
	// A partitioned worker receives no updates.
	cut bool
}

// reserveTimeout is the default timeout, which the test function uses.
const reserveTimeout = state.DefaultTimeout

func (w *worker) sync(s *scenario) {
	view := s.store.View()
	w.synced, w.index = s.now, view.Index()
	w.share = view.Reservation(cappedFn).Of(state.NodeID(w.id)).Share
}

// begin fills the node's share.
func (w *worker) begin(now time.Time) {
	for len(w.begun) < w.share && now.Sub(w.synced) < ReserveLease {
		w.begun = append(w.begun, now)
	}
}

// expire removes timed-out calls.
func (w *worker) expire(now time.Time) {
	w.begun = slices.DeleteFunc(w.begun, func(at time.Time) bool { return now.Sub(at) > reserveTimeout })
}

var cappedFn = state.FunctionKey{App: "shop", Name: "till"}

// Running calls must stay within the reservation despite lagging nodes and leader
// changes.
func TestMaxConcurrencyIsNeverExceeded(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		s := newScenario()
		maxConcurrency := rapid.Uint32Range(1, 9).Draw(t, "maxConcurrency")
		workers := make([]*worker, rapid.IntRange(1, 5).Draw(t, "nodes"))
		for i := range workers {
			workers[i] = &worker{id: fmt.Sprint("n", i+1)}
			err := error(nil)
			if rapid.Bool().Draw(t, "ephemeral") {
				err = s.ephemeral(workers[i].id, "amd64")
			} else {
				err = s.node(workers[i].id, "amd64", "go")
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		deploy := func() {
			if err := s.deployWith("till", "", 0, 1, 0, maxConcurrency); err != nil {
				t.Fatal(err)
			}
		}
		deploy()
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			w := workers[rapid.IntRange(0, len(workers)-1).Draw(t, "node")]
			switch rapid.IntRange(0, 11).Draw(t, "step") {
			case 10: // it goes on running its calls
				_ = s.remove(w.id)
			case 11:
				w.begun, w.share = nil, 0
				_ = s.depart(w.id)
			case 0, 1:
				w.cut = !w.cut
				_ = s.setUnreachable(w.id, w.cut)
			case 2:
				w.begun = w.begun[rapid.IntRange(0, len(w.begun)).Draw(t, "ended"):]
			case 3:
				if p := s.store.View().Reservation(cappedFn).Of(state.NodeID(w.id)); w.index >= p.Since && len(w.begun) <= p.Share {
					s.confirmRelease(w.id)
				}
			case 4, 5, 6:
				s.now = s.now.Add(time.Duration(rapid.IntRange(1, 20).Draw(t, "seconds")) * time.Second)
			case 7:
				_ = s.drain(w.id, rapid.Bool().Draw(t, "on"))
			case 8:
				deploy()
			default:
				s.waits.first = nil // the leader changes
			}
			for _, w := range workers {
				w.expire(s.now)
			}
			if rapid.IntRange(0, 3).Draw(t, "plan") > 0 {
				s.reserve(t)
			}
			// Every node, even a partitioned one, starts as many calls as it may.
			for _, w := range workers {
				if !w.cut && rapid.IntRange(0, 3).Draw(t, "sync") > 0 {
					w.sync(s)
				}
				w.begin(s.now)
			}
			running := 0
			for _, w := range workers {
				running += len(w.begun)
			}
			if running > int(maxConcurrency) {
				t.Fatalf("%d calls running, %d allowed: %s", running, maxConcurrency, s.shares())
			}
		}
	})
}

// In a stable cluster the shares add up to the reservation and differ by at most one.
func TestReservationIsFullyAssigned(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		s := newScenario()
		for range rapid.IntRange(1, 20).Draw(t, "steps") {
			drawStep(t, s)
			_ = s.deployWith("till", "", 0, 1, 0, rapid.Uint32Range(0, 20).Draw(t, "maxConcurrency"))
			s.reserve(t)
		}
		for range 2 { // shares of unreachable nodes are released first and reassigned later
			s.now = s.now.Add(UnreachableAfter + ReserveLease + reserveTimeout + reserveGrace)
			s.reserve(t)
		}
		view := s.store.View()
		f, r := view.Function("shop", "till"), view.Reservation(cappedFn)
		able := 0
		if f != nil {
			able = len(view.Runners(f, liveMembers(view, s.live(), s.now)))
		}
		if able == 0 || r == nil {
			return
		}
		sum, minimum, maximum := 0, 0, 0
		if len(r.Shares) == able {
			minimum = r.Shares[0].Share
		}
		for _, p := range r.Shares {
			sum, minimum, maximum = sum+p.Share, min(minimum, p.Share), max(maximum, p.Share)
		}
		if sum != f.MaxConcurrency() || maximum-minimum > 1 {
			t.Fatalf("%d allowed over %d nodes: %s", f.MaxConcurrency(), able, s.shares())
		}
	})
}

func TestLoopReassignsShareAfterTimeout(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c := newFakeCluster(t, "n1", "n2")
		c.change(t, func() error { return c.scenario.deployWith("till", "", 0, 1, 0, 4) })
		stop := lead(t, c)
		defer stop()
		// n2 is unreachable: 15s to detect it, then the 10s lease, the timeout and 2s
		// of grace.
		shares := func() string {
			synctest.Wait()
			return c.scenario.shares()
		}
		for _, at := range []struct {
			wait time.Duration
			want string
		}{
			{14 * time.Second, "shop/till: n1 2 n2 2\n"},
			{3 * time.Second, "shop/till: n1 2 n2 0(+2 releasing)\n"},
			{38 * time.Second, "shop/till: n1 2 n2 0(+2 releasing)\n"},
			{5 * time.Second, "shop/till: n1 4\n"},
		} {
			time.Sleep(at.wait) // virtual time
			if got := shares(); got != at.want {
				t.Errorf("after %v more: %q, want %q", at.wait, got, at.want)
			}
		}
	})
}
