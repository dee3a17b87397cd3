package scheduler

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/internal/outlier"
)

// caller makes one call after another through node 0, which has a free warm instance.
type caller struct {
	t     *testing.T
	s     *Scheduler
	query Query
	every time.Duration
}

func newCaller(t *testing.T, nodes int) *caller {
	t.Helper()
	t.Parallel()
	q := Query{Version: version("f", 0), Local: capacity.Load{Instances: 1, Free: 1}, Now: start}
	return &caller{t: t, s: newTest(t, nodes), query: q, every: 10 * time.Millisecond}
}

// call makes n calls, and returns how many failed and how many each node got.
func (c *caller) call(n int, fails func(state.NodeID) bool) (failed int, got map[state.NodeID]int) {
	got = map[state.NodeID]int{}
	for range n {
		c.query.Now = c.query.Now.Add(c.every)
		d := mustPlace(c.t, c.s, c.query)
		c.s.Sent(d)
		out := Outcome{Load: &capacity.Load{Instances: 1, Free: 1}, Health: Succeeded}
		if got[d.Node]++; fails(d.Node) {
			out.Health = Failed
			failed++
		}
		c.s.Done(d, out, c.query.Now)
	}
	return failed, got
}

func (c *caller) ejected() int { return c.s.function(c.query.Version.Hash).outliers.Ejections() }

// on returns a function that fails calls on the given nodes.
func on(nodes ...int) func(state.NodeID) bool {
	return func(id state.NodeID) bool {
		return slices.ContainsFunc(nodes, func(i int) bool { return nodeID(i) == id })
	}
}

func TestFailingNodeGetsOnlyProbesUntilItRecovers(t *testing.T) {
	c := newCaller(t, 3)
	c.call(100, on())
	if failed, _ := c.call(50, on(0)); failed != outlier.MinStreak || len(c.s.Outliers(c.query.Now)) != 0 {
		t.Errorf("%d calls failed, and %v is listed before a probe", failed, c.s.Outliers(c.query.Now))
	}
	// Probes follow after 1, 3, 7, 15, 31, 61 and 91 s.
	if failed, _ := c.call(10_000, on(0)); failed != 7 {
		t.Errorf("%d probes in 100 s, want 7", failed)
	}
	want := []Outlier{{c.query.Version.Key, nodeID(0), true}}
	if got := c.s.Outliers(c.query.Now); !slices.Equal(got, want) {
		t.Errorf("outliers %v, want %v", got, want)
	}
	if d := mustPlace(t, c.s, Query{Version: version("other", 0), Local: c.query.Local}); !d.Local {
		t.Error("another function avoids the node too")
	}
	c.call(3000, on())
	want[0].Ejected = false
	if _, got := c.call(10, on()); got[nodeID(0)] != 10 || !slices.Equal(c.s.Outliers(c.query.Now), want) {
		t.Errorf("after the recovery, calls went to %v and the outliers are %v", got, c.s.Outliers(c.query.Now))
	}
	if got := c.s.Outliers(c.query.Now.Add(outlier.ListedFor)); len(got) != 0 {
		t.Errorf("%v is listed forever", got)
	}
}

func TestRareCallsAreNotAllProbes(t *testing.T) {
	c := newCaller(t, 3)
	c.every = time.Minute
	if failed, _ := c.call(10*probeEvery, on(0)); failed > outlier.MinStreak+10 {
		t.Errorf("%d of %d calls failed", failed, 10*probeEvery)
	}
}

func TestFunctionThatFailsEverywhereEjectsNoNode(t *testing.T) {
	c := newCaller(t, 20)
	_, got := c.call(1000, func(state.NodeID) bool {
		if listed := c.s.Outliers(c.query.Now); len(listed) > 0 {
			t.Fatalf("outliers %v", listed)
		}
		return true
	})
	if c.ejected() != 0 || got[nodeID(0)] < 950 {
		t.Errorf("%d nodes are ejected, and calls went to %v", c.ejected(), got)
	}
	// The outage must not pass for the usual failure rate.
	c.call(100, on())
	if failed, _ := c.call(50, on(0)); failed != outlier.MinStreak {
		t.Errorf("%d calls failed on one node after the outage", failed)
	}
}

func TestAtMostHalfOfTheNodesAreEjected(t *testing.T) {
	c := newCaller(t, 5)
	c.query.Version.Config.Affinity = true // keys take calls to every node
	most := 0
	for key := range uint64(2000) {
		c.query.Key = key + 1
		c.call(1, on(0, 1, 2))
		most = max(most, c.ejected())
	}
	if most != 2 {
		t.Errorf("up to %d of 5 nodes were ejected, want 2", most)
	}
}

func TestUsualFailuresRarelyEject(t *testing.T) {
	c := newCaller(t, 3)
	random := rand.New(rand.NewPCG(1, 2))
	flaky := func(state.NodeID) bool { return random.Float64() < 0.3 }
	c.call(1000, flaky)
	if _, got := c.call(10_000, flaky); got[nodeID(0)] < 9500 {
		t.Errorf("calls went to %v", got)
	}
}

func TestOnlyAProbeRestoresANode(t *testing.T) {
	c := newCaller(t, 3)
	earlier := mustPlace(t, c.s, c.query)
	c.s.Sent(earlier)
	c.call(outlier.MinStreak, on(0))
	c.s.Done(earlier, Outcome{Health: Succeeded}, c.query.Now)
	if c.ejected() != 1 {
		t.Error("a call from before the ejection restored the node")
	}
}

func TestShunnedNodesAreALastResort(t *testing.T) {
	c := newCaller(t, 3)
	c.call(outlier.MinStreak, on(0))
	q := c.query
	q.Avoid = nodeID(1)
	for _, want := range []int{2, 1, 0} {
		if d := mustPlace(t, c.s, q); d.Node != nodeID(want) {
			t.Fatalf("without %v, the call went to %s, want %s", q.Exclude, d.Node, nodeID(want))
		}
		q.Exclude = append(q.Exclude, nodeID(want))
	}
	q.Exclude, q.Saturated = q.Exclude[:1], true
	if d, err := c.s.Place(&q); err == nil {
		t.Errorf("an event that can wait went to %s", d.Node)
	}
}
