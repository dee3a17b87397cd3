package inspect

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/blob/clusterstore"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/node/client/wire"
)

func TestEveryViewShowsTheSameProblem(t *testing.T) {
	t.Parallel()
	broken := errors.New("broken")
	for _, tc := range []struct {
		name    string
		node    func(*nodeFacts)
		cluster func(*clusterFacts)
		want    string
		unready bool
	}{
		{name: "healthy"},
		{name: "full disk", node: func(f *nodeFacts) { f.diskFree = 20 << 20 }, want: "critical n2: its disk is full"},
		{name: "small disk", node: func(f *nodeFacts) { f.diskFree = 500 << 20 }, want: "warning n2: its disk has only 500 MiB"},
		{name: "small standby", node: func(f *nodeFacts) { f.standbyNeeds = 11 << 30 }, want: "warning n2: if it becomes a voter"},
		{name: "slow disk", node: func(f *nodeFacts) { f.slowDisk = true }, want: "warning n2: its disk is slow"},
		{name: "halted", node: func(f *nodeFacts) { f.controlStuck = broken }, want: "critical n2: it no longer follows the cluster's", unready: true},
		{name: "events halted", node: func(f *nodeFacts) { f.eventsStuck = broken }, want: "critical n2: it no longer follows the events", unready: true},
		{name: "outvoted", node: func(f *nodeFacts) { f.eventsMismatch = &raftgroup.Mismatch{Outvoted: true} }, want: "critical n2: state hash", unready: true},
		{name: "in the majority", node: func(f *nodeFacts) { f.eventsMismatch = &raftgroup.Mismatch{} }},
		{name: "stopping", node: func(f *nodeFacts) { f.stopping = true }, want: "warning n2: it is stopping", unready: true},
		{name: "drained", node: func(f *nodeFacts) { f.self.Draining = true }, want: "warning n2: it is drained", unready: true},
		{name: "removed", node: func(f *nodeFacts) { f.self = nil }, want: "critical n2: it is not a member", unready: true},
		{name: "clock behind", node: func(f *nodeFacts) { f.clockOffset = -time.Second }, want: "warning n2: its clock is 1s"},
		{name: "no network", node: func(f *nodeFacts) { f.networkProblem = "denied" }, want: "critical n2: it cannot enforce"},
		{name: "shared store", node: func(f *nodeFacts) { f.blobStore = &clusterstore.Status{Conflict: broken} }, want: "warning n2: broken"},
		{name: "no quorum", cluster: func(f *clusterFacts) { f.status.Quorum = false }, want: "critical no quorum"},
		{name: "no events leader", cluster: func(f *clusterFacts) { f.status.Groups = []wire.GroupStatus{{Name: "events"}} }, want: "critical the events group"},
		{name: "store with room", cluster: inEvents(raftgroup.Storage{Size: 79, Limit: 100, LimitedBy: "n3"})},
		{name: "store almost full", cluster: inEvents(raftgroup.Storage{Size: 80, Limit: 100, LimitedBy: "n3"}), want: "warning the event store is almost full"},
		{name: "store full", cluster: inEvents(raftgroup.Storage{Size: 101, Limit: 100, LimitedBy: "n3", Missing: 2}), want: "critical the event store is full"},
		{name: "copy", cluster: inEvents(raftgroup.Storage{}, raftgroup.Lag{ID: "n3", Sent: 1 << 20, Size: 4 << 20}), want: "warning n3 is catching up with the events group: it has 1 MiB of a copy of 4 MiB (25 %)"},
		{name: "stalled", cluster: inEvents(raftgroup.Storage{}, raftgroup.Lag{ID: "n3", Stalled: true}), want: "critical n3 is not gaining"},
		{name: "down", cluster: func(f *clusterFacts) { f.down = []string{"n3"} }, want: "critical n3 is down"},
		{name: "silent", cluster: func(f *clusterFacts) { f.silent = []string{"n3"} }, want: "critical n3: responds to gossip"},
		{name: "lost blobs", cluster: func(f *clusterFacts) { f.census.Lost = 2 }, want: "critical 2 blobs are lost"},
		{name: "two builds", cluster: func(f *clusterFacts) { f.status.Builds = map[string][]string{"v2": {"c"}, "v1": {"a", "b"}} }, want: "warning the nodes run different builds (v1 on a, b; v2 on c)"},
		{name: "too few nodes", cluster: func(f *clusterFacts) { f.status.ChosenVoters = 5 }, want: "warning 5 voters were chosen"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			n := nodeFacts{readiness: readiness{self: &state.Member{}}, diskFree: 10 << 30}
			if tc.node != nil {
				tc.node(&n)
			}
			f := clusterFacts{
				view: statetest.New(t).View(), status: wire.Status{Quorum: true, Data: &wire.DataStatus{}},
				reported: checkNode(&Config{DiskWatermark: 100 << 20}, n).of("n2"),
			}
			if tc.cluster != nil {
				tc.cluster(&f)
			}
			all := checkCluster(f)
			status := all.problems()
			doctor := slices.DeleteFunc(all.findings(), func(f wire.Finding) bool { return f.Result == wire.ResultOK })
			if want := min(len(tc.want), 1); len(status) != want || len(doctor) != want {
				t.Fatalf("the status has %v, and the doctor %v", status, doctor)
			}
			for i, p := range status {
				if !strings.HasPrefix(p.Severity+" "+p.Text, tc.want) || p.Remedy == "" {
					t.Errorf("the status has %#v", p)
				}
				if failed := doctor[i].Result == wire.ResultFailed; failed != (p.Severity == wire.Critical) {
					t.Errorf("the doctor has %+v", doctor[i])
				}
			}
			if found := checkReadiness(n.readiness).problems(); (len(found) > 0) != tc.unready {
				t.Errorf("readiness has %v", found)
			}
		})
	}
}

func TestProblemsAreRankedAndMergedAcrossNodes(t *testing.T) {
	t.Parallel()
	slow, full := wire.Alert{Severity: wire.Warning, Text: "slow", Remedy: "wait"}, wire.Alert{Severity: wire.Critical, Text: "full", Remedy: "free"}
	c := checks{{Node: "b", Alert: slow}, {Node: "b", Alert: full}, {Node: "a", Alert: slow}}
	if got, want := fmt.Sprint(c.problems()), "[b: full; free a, b: slow; wait]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestANodeMayRestartOnlyInAWholeCluster(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*clusterFacts){
		"":               func(*clusterFacts) {},
		"waiting for n3": func(f *clusterFacts) { f.unsettled = []string{"n3"} },
		"no leader":      func(f *clusterFacts) { f.status.Groups[0].Leader = "" },
		"catching up":    func(f *clusterFacts) { f.status.Groups[0].Healthy = 4 },
		"three voters":   func(f *clusterFacts) { f.status.Groups[0].Voters, f.status.Groups[0].Healthy = 1, 1 },
		"resume a drained": func(f *clusterFacts) {
			c := statetest.New(t)
			for _, id := range []string{"a", "b"} {
				c.Do(&clusterpb.Command{Op: &clusterpb.Command_PutMember{PutMember: &clusterpb.PutMember{Member: &clusterpb.Member{Id: id}}}})
			}
			c.Do(&clusterpb.Command{Op: &clusterpb.Command_SetDraining{SetDraining: &clusterpb.SetDraining{Id: "a", Draining: true}}})
			f.view = c.View()
		},
		"only one copy": func(f *clusterFacts) { f.census.Tolerance = 0 },
	} {
		f := clusterFacts{view: statetest.New(t).View()}
		f.status.Groups, f.census.Tolerance = []wire.GroupStatus{{Name: "events", Leader: "n1", Voters: 5, Healthy: 5}}, 2
		change(&f)
		if got := restartBlocker(f); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func inEvents(s raftgroup.Storage, behind ...raftgroup.Lag) func(*clusterFacts) {
	return func(f *clusterFacts) {
		f.status.Groups = []wire.GroupStatus{groupStatus("events", raftgroup.Quorum{Leader: "n1", Storage: s, Behind: behind})}
	}
}
