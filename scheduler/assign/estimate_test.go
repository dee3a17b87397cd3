package assign

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/internal/capacity"
)

const day = 25 * time.Hour

// leader runs a Ledger for the function shop/f on the nodes a, b and c.
type leader struct {
	*statetest.Cluster
	t       *testing.T
	ledger  Ledger
	now     time.Time
	report  capacity.Demand // what all reports have in common
	gone    map[state.NodeID]bool
	ready   map[state.NodeID]int
	entries int
}

func newLeader(t *testing.T, config *clusterpb.VersionConfig) *leader {
	t.Parallel()
	l := &leader{
		Cluster: statetest.New(t), t: t, now: time.Unix(1e9, 0), gone: map[state.NodeID]bool{}, ready: map[state.NodeID]int{},
		report: capacity.Demand{App: "shop", Function: "f", Version: 1, Keep: day, Estimate: capacity.Estimate{Start: time.Second / 2}},
	}
	for _, node := range []state.NodeID{"a", "b", "c"} {
		l.Node(node)
	}
	l.Deploy("shop", "f", config)
	return l
}

// round lets time pass, and has the nodes report their needs.
func (l *leader) round(after time.Duration, needs map[state.NodeID]int) {
	l.now = l.now.Add(after)
	r := Round{
		View: l.View(), Now: l.now, Reports: map[state.NodeID][]capacity.Demand{}, Gone: func(node state.NodeID) bool { return l.gone[node] },
		Runners: func(*state.Version) []state.NodeID { return []state.NodeID{"a", "b", "c"} },
	}
	for _, node := range r.Runners(nil) {
		d := l.report
		d.Calls, d.Need, d.Ready = needs[node], needs[node], max(needs[node], l.ready[node])
		if l.gone[node] {
			continue
		}
		r.Reports[node] = nil
		if d.Ready > 0 {
			r.Reports[node] = []capacity.Demand{d}
		}
	}
	if changed := l.ledger.Estimates(r); len(changed) > 0 {
		l.entries++
		l.Do(&clusterpb.Command{Op: &clusterpb.Command_PutAssignments{PutAssignments: &clusterpb.PutAssignments{Estimates: changed}}})
	}
}

// want checks what the nodes prewarm of a version, as in "a:3 b:spare".
func (l *leader) want(version state.VersionNumber, want string) {
	l.t.Helper()
	var got []string
	ver := l.View().Version(state.VersionKey{App: "shop", Function: "f", Number: version})
	for _, m := range l.View().Members() {
		if n, spare := WarmOn(l.View(), ver, m.ID); n > 0 && spare {
			got = append(got, string(m.ID)+":spare")
		} else if n > 0 {
			got = append(got, fmt.Sprint(m.ID, ":", n))
		}
	}
	if strings.Join(got, " ") != want {
		l.t.Fatalf("version %d is prewarmed as %q, want %q", version, got, want)
	}
}

func on(node state.NodeID, n int) map[state.NodeID]int { return map[state.NodeID]int{node: n} }

func TestSteadyLoadAddsNoEntries(t *testing.T) {
	l := newLeader(t, nil)
	random := rand.New(rand.NewPCG(1, 2))
	for range 1000 { // 50 minutes
		l.report.Estimate.CPU = time.Duration(1+random.IntN(5)) * time.Millisecond
		l.round(3*time.Second, map[state.NodeID]int{"a": 12 + random.IntN(8), "b": 8 + random.IntN(8)})
	}
	if l.entries != 1 {
		t.Errorf("%d entries", l.entries)
	}
}

func TestCPUTimeIsCorrectedDuringABatch(t *testing.T) {
	l := newLeader(t, nil)
	l.report.Estimate.CPU = time.Millisecond
	l.round(0, on("a", 2))
	l.report.Estimate.CPU = time.Second
	for range 20 {
		l.round(3*time.Second, on("a", 2))
	}
	got := EstimateOf(l.View().Estimate(state.FunctionKey{App: "shop", Name: "f"})).CPU
	if got != time.Second || l.entries != 2 {
		t.Errorf("a call costs %v after %d entries", got, l.entries)
	}
}

func TestPeakIsRememberedForMoreThanADay(t *testing.T) {
	l := newLeader(t, nil)
	l.round(0, on("a", 20))
	l.round(time.Second, on("a", 30))
	l.round(time.Second, nil)
	for range 24 {
		l.round(time.Hour, on("a", 2))
		l.want(1, "a:30")
	}
	l.round(time.Hour, on("a", 2))
	l.want(1, "a:2")
	l.round(day, nil)
	l.want(1, "")
}

func TestLeaderThatChangesEveryNightStillForgets(t *testing.T) {
	l := newLeader(t, nil)
	l.round(0, on("a", 3))
	for hour := range 26 {
		l.want(1, "a:3")
		if hour%12 == 11 {
			l.ledger = Ledger{}
		}
		l.round(58*time.Minute, nil)
	}
	l.want(1, "")
}

func TestEstimateOutlivesVersionsButNotItsFunction(t *testing.T) {
	l := newLeader(t, nil)
	l.round(0, on("b", 12))
	l.Deploy("shop", "f", &clusterpb.VersionConfig{TimeoutMs: 5000})
	l.want(1, "")
	l.want(2, "b:12")
	l.Do(&clusterpb.Command{Op: &clusterpb.Command_DeleteFunction{DeleteFunction: &clusterpb.DeleteFunction{App: "shop", Name: "f"}}})
	l.round(time.Second, on("b", 12))
	if e := l.View().Estimate(state.FunctionKey{App: "shop", Name: "f"}); e != nil {
		t.Errorf("left is %v", e)
	}
}

func TestSharesOfALostNodeGoToItsSuccessor(t *testing.T) {
	l := newLeader(t, nil)
	l.round(0, on("a", 5))
	l.gone["a"], l.ready["c"] = true, 2
	l.round(time.Second, nil)
	l.want(1, "c:5")
	l.gone["b"], l.gone["c"] = true, true
	l.round(time.Second, nil)
	l.want(1, "c:5")
}

func TestSlowStartHasASpareOnASecondNode(t *testing.T) {
	l := newLeader(t, nil)
	l.report.Estimate.Start = time.Second
	l.round(0, on("b", 2))
	l.want(1, "a:spare b:2")
	l.gone["b"], l.ready["a"] = true, 1
	l.round(time.Second, nil)
	l.want(1, "a:2 c:spare")
	l.gone["b"] = false
	l.round(time.Second, on("a", 2))
	l.want(1, "a:2 c:spare")
}

func TestMaxInstancesLeavesNoRoomForASpare(t *testing.T) {
	l := newLeader(t, &clusterpb.VersionConfig{MaxInstances: 1})
	l.report.Estimate.Start = time.Minute
	holder := l.View().Assignment(state.VersionKey{App: "shop", Function: "f", Number: 1}).Shares[0].Node
	l.round(0, on(holder, 9))
	l.want(1, string(holder)+":1")
}

func TestFunctionWithConnectionsKeepsOneInstanceWhileItIsInUse(t *testing.T) {
	l := newLeader(t, nil)
	l.report.Costly, l.report.Keep = true, 10*time.Minute
	l.round(0, on("a", 60))
	l.want(1, "a:1")
	l.round(10*time.Minute, nil)
	l.want(1, "")
}

func TestPausedFunctionIsPrewarmedOnlyForItsDirectCalls(t *testing.T) {
	l := newLeader(t, nil)
	l.round(0, on("a", 3))
	l.Source(&clusterpb.Source{App: "shop", Kind: string(state.QueueSource), Name: "q"})
	l.Trigger(&clusterpb.Trigger{App: "shop", Name: "t", Function: "f", From: statetest.On(state.QueueSource, "q"), Paused: true})
	l.round(time.Second, on("a", 1))
	l.want(1, "")
	l.round(time.Minute, on("a", 2))
	l.want(1, "a:2")
	l.ledger = Ledger{}
	l.round(time.Minute, nil)
	l.want(1, "a:2")
}

func TestQuickStartIsNotWorthAnEntry(t *testing.T) {
	l := newLeader(t, nil)
	l.report.Keep = 0
	l.round(0, on("a", 3))
	if l.entries != 0 {
		t.Errorf("%d entries", l.entries)
	}
}

func TestEstimateForgetsRemovedNodes(t *testing.T) {
	l := newLeader(t, nil)
	l.round(0, on("a", 3))
	l.want(1, "a:3")
	l.gone = map[state.NodeID]bool{"a": true, "b": true, "c": true}
	l.Do(&clusterpb.Command{Op: &clusterpb.Command_RemoveMember{RemoveMember: &clusterpb.RemoveMember{Id: "a"}}})
	l.round(time.Second, nil)
	if e := l.View().Estimate(state.FunctionKey{App: "shop", Name: "f"}); len(e.GetShares()) > 0 {
		t.Errorf("the estimate is %v", e)
	}
	l.gone["b"] = false
	l.round(time.Second, nil)
	l.want(1, "b:3")
}
