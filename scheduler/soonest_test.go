package scheduler

import (
	"errors"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/capacity"
)

// sharedLoad is the load of a node whose only instance runs some calls, and has room for many more.
func sharedLoad(calls int, cpu time.Duration) capacity.Load {
	const call = 20 * time.Millisecond
	cost := capacity.Cost{Call: call, CPU: cpu, Start: time.Second, Weight: float64(cpu) / float64(call)}
	return capacity.Load{Instances: 1, Concurrency: 100, InFlight: calls, Free: 100 - calls, Busy: int(float64(calls) * cost.Weight), Cost: cost}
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
		s.Done(d, Outcome{Hop: hop, Load: new(sharedLoad(0, cpu))}, start)
	}
	return s, v
}

func TestCallGoesWhereItIsAnsweredFirst(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for _, c := range []struct {
		name           string
		cpu, hop       time.Duration
		running, taken int
		serial         bool
		stays          bool
	}{
		{name: "both nodes are idle", cpu: 20 * ms, hop: ms, stays: true},
		{name: "calls compute on both CPUs here", cpu: 20 * ms, hop: ms, running: 2},
		{name: "a CPU is free here", cpu: 20 * ms, hop: ms, running: 1, stays: true},
		{name: "the event loop here cannot use it", cpu: 20 * ms, hop: ms, running: 1, serial: true},
		{name: "another program has taken it", cpu: 20 * ms, hop: ms, running: 1, taken: 1},
		{name: "the idle node is far away", cpu: 20 * ms, hop: 40 * ms, running: 2, stays: true},
		{name: "the wait exceeds the distance", cpu: 20 * ms, hop: 40 * ms, running: 10},
		{name: "the calls only wait", cpu: ms / 10, hop: ms, running: 10, stays: true},
	} {
		s, v := afterCalls(t, 2*steadyCalls, c.cpu, c.hop)
		local := sharedLoad(c.running, c.cpu)
		local.Taken = c.taken
		local.Cost.Serial = c.serial
		if d := mustPlace(t, s, Query{Version: v, Local: local}); d.Local != c.stays {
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

func TestSlowFirstAnswerCausesNoColdStart(t *testing.T) {
	t.Parallel()
	s := newTest(t, 3)
	v := version("f", 0)
	s.SetWarm(nodeID(1), v.Hash, true)
	d := mustPlace(t, s, Query{Version: v, Now: start})
	s.Sent(d)
	load := sharedLoad(0, 20*time.Millisecond)
	load.Taken = 1 << 4 // other programs keep its CPUs busy, so the scheduler considers a start
	load.Cost.Start = 200 * time.Millisecond
	s.Done(d, Outcome{Hop: time.Second, Load: &load}, start)

	if d := mustPlace(t, s, Query{Version: v, Now: start.Add(time.Second)}); d.Node != nodeID(1) {
		t.Errorf("the call went to %s (%s), and not to the warm node", d.Node, d.Reason)
	}
}

func TestTrickleLeavesSurplusNodesIdle(t *testing.T) {
	t.Parallel()
	s := newTest(t, 20)
	v := version("f", 0)
	for i := 1; i < 20; i++ {
		s.SetWarm(nodeID(i), v.Hash, true)
	}
	used := map[state.NodeID]bool{}
	for i := range 100 {
		now := start.Add(time.Duration(i) * time.Second)
		d := mustPlace(t, s, Query{Version: v, Now: now})
		s.Sent(d)
		s.Done(d, Outcome{Hop: time.Duration(1+i%7) * hopCost, Load: new(sharedLoad(0, 20*time.Millisecond))}, now)
		used[d.Node] = true
	}
	if len(used) != 1 {
		t.Errorf("a call a second keeps %d nodes warm", len(used))
	}
}

func TestNodeThatHasAnsweredIsWarm(t *testing.T) {
	t.Parallel()
	s, v := afterCalls(t, 1, 0, hopCost)
	if !s.IsWarm(nodeID(1), v.Hash) || s.IsWarm("unknown", v.Hash) {
		t.Error("only the node that has answered is warm")
	}
}

func TestShedCallDoesNotQueueAgain(t *testing.T) {
	t.Parallel()
	s, v := afterCalls(t, 1, 20*time.Millisecond, hopCost)
	q := Query{Version: v, Exclude: []state.NodeID{nodeID(0)}, Shed: true, Now: start}
	for range 2 { // the other node's CPUs
		s.Sent(mustPlace(t, s, q))
	}
	if d, err := s.Place(&q); !errors.Is(err, ErrNoNode) {
		t.Errorf("the call went to %q: %v", d.Node, err)
	}
}

func TestRareCallStaysOnItsBusyNode(t *testing.T) {
	t.Parallel()
	s := newTest(t, 2)
	v := version("rare", 0)
	local := sharedLoad(0, 20*time.Millisecond)
	local.Busy = 4 // with other functions
	for i := range 100 {
		now := start.Add(time.Duration(i) * time.Minute)
		d := mustPlace(t, s, Query{Version: v, Local: local, Now: now})
		if !d.Local || d.Prestart != "" {
			t.Fatalf("call %d went to %s, and asked %q for an instance", i, d.Node, d.Prestart)
		}
		s.Sent(d)
		s.Done(d, Outcome{Load: &local}, now)
	}
}

func TestSearchIsShortIfCallsAlsoWait(t *testing.T) {
	t.Parallel()
	s := newTest(t, 20)
	busy := sharedLoad(20, 5*time.Millisecond)
	q := Query{Version: version("web", 0), Local: busy}
	for i := 1; i < 20; i++ {
		s.SetWarm(nodeID(i), q.Version.Hash, true)
	}
	for range 2 {
		d := mustPlace(t, s, q)
		s.Sent(d)
		s.Done(d, Outcome{Refused: true, Load: &busy}, start)
		q.Overloaded = append(q.Overloaded, d.Node)
	}
	if d := mustPlace(t, s, q); !d.Force {
		t.Errorf("a third node, %s, may decline the call", d.Node)
	}
}

func TestShedCallFindsAnIdleNodeBeyondItsEntry(t *testing.T) {
	t.Parallel()
	s, v := afterCalls(t, 1, 20*time.Millisecond, hopCost)
	if d := mustPlace(t, s, Query{Version: v, Local: sharedLoad(9, 20*time.Millisecond), Hops: 1, Shed: true}); d.Local {
		t.Error("the call queues on its entry node")
	}
}

func TestLostStartDoesNotHideANode(t *testing.T) {
	t.Parallel()
	for name, load := range map[string]*capacity.Load{"no answer": nil, "no further news": {Starting: 1}} {
		s := newTest(t, 2)
		v := version("web", 0)
		d := mustPlace(t, s, Query{Version: v, Exclude: []state.NodeID{nodeID(0)}})
		s.Sent(d)
		s.Done(d, Outcome{Load: load}, start)
		q := Query{Version: v, Local: sharedLoad(40, 20*time.Millisecond), Now: start.Add(time.Minute)}
		if d := mustPlace(t, s, q); d.Local && d.Prestart == "" {
			t.Errorf("%s: the other node stays unused", name)
		}
		if d := mustPlace(t, s, q); d.Prestart != "" {
			t.Errorf("%s: the node was asked twice at once", name)
		}
	}
}

func TestExhaustedConcurrencyShareSendsCallsOn(t *testing.T) {
	t.Parallel()
	s := newTest(t, 3)
	local := capacity.Load{Instances: 1, Concurrency: 100, InFlight: 2, Entered: 2, Queued: 20}
	local.Cost = capacity.Cost{Call: 10 * time.Second, Start: 20 * time.Millisecond}
	if d := mustPlace(t, s, Query{Version: version("capped", 0), Local: local}); d.Local {
		t.Error("the call waits here, although other nodes have unused shares")
	}
}

func TestOnlyCallsThatComputeFleeOtherPrograms(t *testing.T) {
	t.Parallel()
	for cpu, flees := range map[time.Duration]bool{20 * time.Millisecond: true, 5 * time.Millisecond: false} {
		s := newTest(t, 2)
		q := Query{Version: version("web", 0), Local: sharedLoad(1, cpu)}
		q.Local.Taken = 2
		asked := false
		for range 1000 {
			asked = asked || mustPlace(t, s, q).Prestart != ""
		}
		if asked != flees {
			t.Errorf("calls that compute for %v: asking for another instance is %v", cpu, asked)
		}
	}
}
