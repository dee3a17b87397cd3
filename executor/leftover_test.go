package executor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/test/testenv"
)

// checkLeftovers fails the test unless every slot, byte count and place of a stopped executor returns to zero.
// A leak there would end in lasting refusals. The executor forgets dead instances and unused pools, so
// the caller passes the instances that it has seen.
//
// It polls, because Run does not wait for callers.
func checkLeftovers(t testing.TB, e *Executor, instances []*instance) {
	t.Helper()
	pools := slices.Collect(maps.Values(*e.pools.Load()))
	for _, in := range instances {
		if !slices.Contains(pools, in.p) {
			pools = append(pools, in.p)
		}
	}
	testenv.Eventually(t, "the counters are back at zero", func() error {
		errs := []error{e.leftovers(), e.memory.leftovers(), e.startSlots.leftovers()}
		for _, l := range e.functionLimiters.list() {
			errs = append(errs, l.leftovers())
		}
		for _, p := range pools {
			errs = append(errs, p.leftovers())
		}
		for _, in := range instances {
			errs = append(errs, in.leftovers())
		}
		return errors.Join(errs...)
	})
}

// counters holds values by their names.
type counters map[string]any

// nonzero returns an error for each value that is not zero.
func (c counters) nonzero(owner string) error {
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(c)) {
		if !reflect.ValueOf(c[name]).IsZero() {
			errs = append(errs, fmt.Errorf("%s: %s is %v", owner, name, c[name]))
		}
	}
	return errors.Join(errs...)
}

// afterDecay returns a time at which only an account that still holds something has any usage.
func afterDecay() time.Time { return time.Now().Add(time.Hour) }

func (e *Executor) leftovers() error {
	c := counters{"demand": e.demand.Load(), "renewals": len(maps.Collect(e.renewals.Range))}
	if e.cfg.Budget != nil {
		c["Budget"] = e.cfg.Budget.Used()
	}
	return c.nonzero("executor")
}

func (m *memoryBudget) leftovers() error {
	m.prune(afterDecay())
	m.mu.Lock()
	defer m.mu.Unlock()
	return counters{
		"used": m.used, "helpers": m.helpers, "limits": m.limits, "instances": m.instances,
		"apps": len(m.apps), "yielding": len(m.yielding), "shares": m.shares.Len(),
	}.nonzero("memory")
}

func (sl *startLimiter) leftovers() error {
	sl.forget(afterDecay())
	sl.mu.Lock()
	defer sl.mu.Unlock()
	return counters{"running": sl.running, "queue": len(sl.queue), "shares": sl.shares.Len()}.nonzero("starts")
}

func (l *functionLimiter) leftovers() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return counters{"running": l.running.Load(), "waiting": l.waiting.Load(), "queue": len(l.queue), "bytes": l.bytes}.nonzero("limiter of " + l.fn.name)
}

func (p *pool) leftovers() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := counters{"instances": len(p.instances), "holders": p.holders.Load(), "demand": p.demand}
	core := reflect.ValueOf(p.core).Elem()
	c.add(core, "queue.clients.len", "queue.backlog.len", "queue.fresh", "queue.events", "queue.patient", "queue.bytes")
	c.add(core, "instances.ready", "instances.starting", "instances.running", "instances.longLived",
		"events.running", "events.events", "events.nested", "cpu.Busy", "cpu.Starts")
	for _, list := range []string{"all", "open"} {
		c["instances."+list] = core.FieldByName("instances").FieldByName(list).Len()
	}
	c["refused"] = core.FieldByName("refused").Len()
	return c.nonzero("pool " + p.key.String())
}

// add includes the fields of v that are not zero, by their paths. They may be unexported.
func (c counters) add(v reflect.Value, paths ...string) {
	for _, path := range paths {
		field := v
		for name := range strings.SplitSeq(path, ".") {
			field = field.FieldByName(name)
		}
		if !field.IsZero() {
			c[path] = fmt.Sprintf("%+v", field)
		}
	}
}

func (in *instance) leftovers() error {
	in.p.mu.Lock()
	defer in.p.mu.Unlock()
	c := counters{}
	c.add(reflect.ValueOf(&in.Instance).Elem(), "busy", "longLived", "payload", "backlog.running", "tally.running")
	return c.nonzero("instance " + in.id)
}

// A stopped executor makes no more rounds, so checkLeftovers cannot see this counter return.
func TestIdlePoolStopsCountingAsSampled(t *testing.T) {
	onFakes(t, nil, func(t *testing.T, r *rig) {
		if err := r.call(t.Context(), testSpec(), "r"); err != nil {
			t.Fatal(err)
		}
		testenv.Until(t, "no pool is sampled", func() bool { return r.sampled.Load() == 0 })
	})
}

// The tests below take the rarer ways out of a call, for checkLeftovers to judge.

func withShareOfOne(cfg *Config, _ *fakeLauncher) {
	cfg.Share = func(_, _ string) (int, error) { return 1, nil }
}

func TestNestedCallThatGetsNoInstanceLeavesNothing(t *testing.T) {
	onFakes(t, func(cfg *Config, l *fakeLauncher) {
		withShareOfOne(cfg, l)
		l.onLaunch = func(context.Context, int, *fakeInstance) error { return errInjected }
	}, func(t *testing.T, r *rig) {
		req := request("r")
		req.Backlog = true
		if _, err := r.Invoke(t.Context(), testSpec(func(s *Spec) { s.Capped = true }), req); !errors.As(err, new(*StartError)) {
			t.Errorf("got %v", err)
		}
	})
}

func TestCallerThatLeavesAsItIsAdmittedLeavesNothing(t *testing.T) {
	onFakes(t, withShareOfOne, func(t *testing.T, r *rig) {
		gone, cancel := context.WithCancel(t.Context())
		cancel()
		l := r.functionLimiters.of(r.Executor, testSpec().Key)
		for range 64 { // await sees either first
			turn := make(chan error, 1)
			l.mu.Lock()
			l.queue = append(l.queue, queuedCall{turn: turn})
			l.mu.Unlock()
			l.serve()
			if err := l.await(gone, time.Time{}, time.Minute, turn); err == nil {
				l.leave()
			}
		}
	})
}

func TestWebSocketLeavesNothing(t *testing.T) {
	onFakes(t, func(_ *Config, l *fakeLauncher) {
		l.handler = func(context.Context, *fakeInstance, *plugins.Call) (*plugins.Result, error) {
			stream := &fakeStream{Reader: strings.NewReader(""), settled: make(chan struct{})}
			close(stream.settled)
			return &plugins.Result{Result: frame.Result{Status: http.StatusSwitchingProtocols}, Stream: stream}, nil
		}
	}, func(t *testing.T, r *rig) {
		req := request("r")
		req.Proxied = true
		resp, err := r.Invoke(t.Context(), testSpec(), req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Release()
	})
}
