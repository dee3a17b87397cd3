package cluster_test

import (
	"errors"
	"testing"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clustertest"
	"github.com/covey-dev/covey/test/testenv"
)

// recoverOneOfThree returns a recovered node and the two voters that it has removed. None runs.
func recoverOneOfThree(t *testing.T) (survivor *clustertest.Node, lost []*clustertest.Node) {
	fleet := clustertest.Start(t, 3)
	fleet.AwaitSameState()
	nodes := fleet.Nodes()
	for _, n := range nodes {
		n.Kill()
	}
	_, err := cluster.Recover(t.Context(), nodes[2].Config(), false)
	check(t, err)
	return nodes[2], nodes[:2]
}

func TestRetiredVotersDoNotStart(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		survivor, lost := recoverOneOfThree(t)
		survivor.Start()
		testenv.Until(t, "the survivor answers", func() bool {
			_, ok := survivor.Cluster().Protocols()["covey-join"]
			return ok // it has not committed the removals yet
		})
		for _, when := range []string{"beside the survivor", "again, without it"} {
			for _, n := range lost {
				if err := n.TryStart(); !errors.Is(err, cluster.ErrRemoved) {
					t.Fatalf("start %s: %v, want ErrRemoved", when, err)
				}
			}
			survivor.Kill()
		}
		// If the survivor is lost too, a retired voter is the last copy.
		_, err := cluster.Recover(t.Context(), lost[0].Config(), false)
		check(t, err)
		lost[0].Start()
		lost[0].AwaitReady()
	})
}

func TestRetiredVotersWithALeaderStopOnceTheyReachTheSurvivor(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		survivor, lost := recoverOneOfThree(t)
		for _, n := range lost {
			n.Start()
		}
		testenv.Poll(t, func() error { return clustertest.PutValue(t.Context(), lost[0], "app", 1) })
		survivor.Start()
		for _, n := range lost {
			if err := n.Err(); !errors.Is(err, cluster.ErrRemoved) {
				t.Errorf("node %d: %v, want ErrRemoved", n.Number, err)
			}
		}
	})
}
