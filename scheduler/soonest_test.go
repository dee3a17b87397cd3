package scheduler

import (
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/capacity"
)

// sharedLoad is the load of a node whose only instance runs some calls, and has room for many more.
func sharedLoad(calls int) capacity.Load {
	return capacity.Load{Instances: 1, Concurrency: 100, InFlight: calls, Free: 100 - calls, Busy: min(calls, 1)}
}

// afterCalls returns a scheduler that has sent calls of 20 ms to the other of two nodes.
func afterCalls(t *testing.T, calls int, cpu, hop time.Duration) (*Scheduler, *state.Version) {
	t.Helper()
	s := newTest(t, 2)
	v := version("web", 0)
	v.Config.Concurrency = 100
	s.SetWarm(nodeID(1), v.Hash, true)
	for range calls {
		d := mustPlace(t, s, Query{Version: v, Exclude: []state.NodeID{nodeID(0)}})
		s.Sent(d)
		s.Done(d, Outcome{Took: 20 * time.Millisecond, CPU: cpu, Hop: hop, Load: new(sharedLoad(0))}, start)
	}
	return s, v
}

func TestCallGoesWhereItIsAnsweredFirst(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for _, c := range []struct {
		name     string
		cpu, hop time.Duration
		running  int
		stays    bool
	}{
		{name: "both nodes are idle", cpu: 20 * ms, hop: ms, stays: true},
		{name: "calls compute on both CPUs here", cpu: 20 * ms, hop: ms, running: 2},
		{name: "the idle node is far away", cpu: 20 * ms, hop: 40 * ms, running: 2, stays: true},
		{name: "the wait exceeds the distance", cpu: 20 * ms, hop: 40 * ms, running: 10},
		{name: "the calls only wait", cpu: ms / 10, hop: ms, running: 10, stays: true},
	} {
		s, v := afterCalls(t, 2*steadyCalls, c.cpu, c.hop)
		if d := mustPlace(t, s, Query{Version: v, Local: sharedLoad(c.running)}); d.Local != c.stays {
			t.Errorf("%s: the call went to %s as %v", c.name, d.Node, d.Reason)
		}
	}
}

func TestSteadyTrafficGetsAnInstanceNearItsEntry(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name  string
		calls int
		hop   time.Duration
		want  state.NodeID
	}{
		{"steady and distant", 2 * steadyCalls, 40 * time.Millisecond, nodeID(0)},
		{"rare", 2, 40 * time.Millisecond, ""},
		{"near", 2 * steadyCalls, hopCost, ""},
	} {
		s, v := afterCalls(t, c.calls, 0, c.hop)
		if d := mustPlace(t, s, Query{Version: v}); d.Local || d.Prestart != c.want {
			t.Errorf("%s: the call went to %s, and asked %q for an instance", c.name, d.Node, d.Prestart)
		}
	}
}
