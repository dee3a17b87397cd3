package scheduler

import (
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/capacity"
)

func TestShouldTake(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		load capacity.Load
		must bool
		want bool
	}{
		{"free slot and CPU", capacity.Load{Free: 1, Instances: 1, Busy: 1}, false, true},
		{"no load told of", capacity.Load{}, false, true},
		{"CPUs busy", capacity.Load{Free: 1, Instances: 1, Busy: 2}, false, false},
		{"instances busy", capacity.Load{Instances: 1, InFlight: 1, Busy: 1}, false, false},
		{"nothing here yet", capacity.Load{Busy: 1}, false, true},
		{"asking again would take longer", capacity.Load{Instances: 1, InFlight: 1, Busy: 2, Cost: capacity.Cost{Call: hopCost, CPU: hopCost}}, false, true},
		{"it must", capacity.Load{Instances: 1, InFlight: 1, Busy: 9}, true, true},
	} {
		if got := ShouldTake(c.load, 2, c.must); got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}

// refuse makes a node refuse a call and report that it is busy.
func refuse(s *Scheduler, d Decision, busy int) {
	s.Sent(d)
	s.Done(d, Outcome{Refused: true, Load: &capacity.Load{Instances: 1, InFlight: 1, Busy: busy}}, start)
}

func TestWarmSlotOnABusyNodeIsNotTakenBlindly(t *testing.T) {
	t.Parallel()
	s := newTest(t, 20)
	v, _ := awayFrom(t, s)
	if d := mustPlace(t, s, Query{Version: v, Local: capacity.Load{Free: 1, Instances: 1, Busy: 1}}); !d.Local {
		t.Errorf("with a CPU free the call left for %s", d.Node)
	}
	s.SetWarm(nodeID(5), v.Hash, true)
	if d := mustPlace(t, s, Query{Version: v, Local: capacity.Load{Free: 1, Instances: 1, Busy: 40}}); d.Local {
		t.Error("the call stayed on a node that is twenty times overbooked")
	}
}

func TestAfterRefusalsTheLeastBusyKeepsTheCall(t *testing.T) {
	t.Parallel()
	s := newTest(t, 3)
	v, _ := awayFrom(t, s)
	var overloaded []state.NodeID
	busy := map[state.NodeID]int{}
	for i := range 2 {
		// Each is tried when the other is unavailable.
		d := mustPlace(t, s, Query{Version: v, Exclude: overloaded, Local: capacity.Load{Busy: 50, Full: true}})
		if d.Local {
			t.Fatalf("attempt %d stayed here", i)
		}
		refuse(s, d, 30-20*i)
		busy[d.Node] = 30 - 20*i
		overloaded = append(overloaded, d.Node)
	}
	d := mustPlace(t, s, Query{Version: v, Overloaded: overloaded, Local: capacity.Load{Busy: 50, Full: true}})
	if !d.Force || busy[d.Node] != 10 {
		t.Errorf("the call went to %s of %v, must %v", d.Node, busy, d.Force)
	}
	// If that node dies or runs out of memory, the other one is used.
	d2 := mustPlace(t, s, Query{Version: v, Overloaded: overloaded, Exclude: []state.NodeID{d.Node}, Local: capacity.Load{Busy: 50, Full: true}})
	if !d2.Force || busy[d2.Node] != 30 {
		t.Errorf("then it went to %s of %v, must %v", d2.Node, busy, d2.Force)
	}
}

func TestFailedForcedCallIsPlacedAgain(t *testing.T) {
	t.Parallel()
	s := newTest(t, 12)
	v, home := awayFrom(t, s)
	refuse(s, mustPlace(t, s, Query{Version: v}), 3)
	gone := []state.NodeID{home} // overloaded at first, then out of memory when forced
	for range 50 {
		d := mustPlace(t, s, Query{Version: v, Hops: 1, Overloaded: gone, Exclude: gone, Local: capacity.Load{Full: true}})
		if d.Local || d.Node == home {
			t.Fatalf("went to %s although ten nodes have room", d.Node)
		}
	}
}

func TestFullNodesAreRetriedBeforeRejecting(t *testing.T) {
	t.Parallel()
	s := newTest(t, 2)
	v := version("f", 0)
	d := mustPlace(t, s, Query{Version: v, Exclude: []state.NodeID{nodeID(0)}})
	s.Sent(d)
	s.Done(d, Outcome{Refused: true, Load: &capacity.Load{Instances: 1, Full: true}}, start)
	q := Query{Version: v, Overloaded: []state.NodeID{d.Node}, Exclude: []state.NodeID{nodeID(0)}, Local: capacity.Load{Full: true}}
	if got := mustPlace(t, s, q); got.Node != d.Node || !got.Force {
		t.Errorf("got %+v: a slot may have come free there", got)
	}
}

func TestLastAttemptIsForced(t *testing.T) {
	t.Parallel()
	s := newTest(t, 100)
	v, _ := awayFrom(t, s)
	for i := range 50 {
		s.SetWarm(nodeID(1+i), v.Hash, true)
	}
	var overloaded []state.NodeID
	for {
		d := mustPlace(t, s, Query{Version: v, Overloaded: overloaded, Local: capacity.Load{Busy: 50, Full: true}})
		if d.Force {
			break
		}
		refuse(s, d, 3)
		if overloaded = append(overloaded, d.Node); len(overloaded) > maxRefusals {
			t.Fatalf("%d nodes were asked: %v", len(overloaded), overloaded)
		}
	}
	if len(overloaded) != maxRefusals {
		t.Errorf("%d nodes were asked before one had to, want %d", len(overloaded), maxRefusals)
	}
}

// An entry node that sees few of the calls may underestimate how many nodes they need.
func TestStartsSpreadBeyondOverloadedNodes(t *testing.T) {
	t.Parallel()
	s := newTest(t, 100)
	v, _ := awayFrom(t, s)
	warm := map[state.NodeID]bool{}
	for _, id := range s.Runners(v, nil)[:50] {
		s.SetWarm(id, v.Hash, true)
		warm[id] = true
	}
	var overloaded []state.NodeID
	for range maxRefusals {
		d := mustPlace(t, s, Query{Version: v, Overloaded: overloaded, Local: capacity.Load{Busy: 50, Full: true}})
		refuse(s, d, 50)
		overloaded = append(overloaded, d.Node)
	}
	starts := 0
	for range 100 {
		if d := mustPlace(t, s, Query{Version: v, Overloaded: overloaded, Local: capacity.Load{Busy: 50, Full: true}}); !warm[d.Node] {
			starts++
		}
	}
	if starts == 0 {
		t.Error("all calls wait at overloaded nodes although half of the nodes are idle")
	}
}

func TestSoleCandidatesAreForced(t *testing.T) {
	t.Parallel()
	s := newTest(t, 10)
	v, _ := awayFrom(t, s)
	d := mustPlace(t, s, Query{Version: v})
	if d.Force {
		t.Error("a call that has other places to go must be kept")
	}
	only := version("only", 1)
	if d := mustPlace(t, s, Query{Version: only, Assignment: assign(only, 3)}); !d.Force {
		t.Error("the only node that may run the call might refuse it")
	}
}

func TestNodeThatAnsweredIsKnownToBeWarm(t *testing.T) {
	t.Parallel()
	s := newTest(t, 50)
	v, home := awayFrom(t, s)
	d := mustPlace(t, s, Query{Version: v, Exclude: []state.NodeID{home}})
	s.Sent(d)
	s.Done(d, Outcome{Load: &capacity.Load{Instances: 1}}, start)
	for range 20 { // without gossip, and although it is not the home node
		if got := mustPlace(t, s, Query{Version: v}); got.Node != d.Node {
			t.Fatalf("the next call went to %s, %s has an instance", got.Node, d.Node)
		}
	}
}

func TestReportedCPULoadDecays(t *testing.T) {
	t.Parallel()
	var n node
	n.observeLoad(&capacity.Load{Busy: 10, Taken: 1, Cost: capacity.Cost{Call: time.Second}}, 0)
	for _, c := range []struct {
		age   time.Duration
		busy  float64
		taken int
	}{{0, 10, 1}, {time.Second, 5, 1}, {319 * time.Second, 1.0 / 32, 0}} {
		if busy, taken := n.cpuLoad(int64(c.age)); busy != c.busy || taken != c.taken {
			t.Errorf("after %v, %v CPUs are busy and %d taken", c.age, busy, taken)
		}
	}
}

func TestSharedRingsPlaceAlike(t *testing.T) {
	t.Parallel()
	rings := new(Rings)
	for self := range 3 {
		cfg := DefaultConfig()
		cfg.Self, cfg.Seed = nodeID(self), 1
		own, err := New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		cfg.Rings = rings
		shared, err := New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		own.SetNodes(members(30))
		shared.SetNodes(members(30))
		for i := range 50 {
			v := version(string(rune('a'+i)), 0)
			a, b := mustPlace(t, own, Query{Version: v}), mustPlace(t, shared, Query{Version: v})
			if a.Node != b.Node {
				t.Errorf("node %d places %s on %s alone and on %s with a shared ring", self, v.Key, a.Node, b.Node)
			}
		}
	}
}

// The calls fit into one shared instance, so only their wait for a CPU moves them.
func TestShortCallsLeaveANodeWithoutCPU(t *testing.T) {
	t.Parallel()
	s := newTest(t, 20)
	v, home := awayFrom(t, s)
	away := 0
	for range 100 {
		d := mustPlace(t, s, Query{Version: v})
		if d.Prestart != "" {
			s.SetWarm(d.Prestart, v.Hash, true)
		}
		if d.Node != home {
			away++
			continue
		}
		s.Sent(d)
		load := capacity.Load{Instances: 1, Concurrency: 256, InFlight: 60, Free: 196, Busy: 60, Cost: capacity.Cost{Call: 5 * hopCost, CPU: 5 * hopCost, Weight: 1}}
		s.Done(d, Outcome{Load: &load}, start)
	}
	if away < 50 {
		t.Errorf("only %d of 100 calls left the node", away)
	}
}
