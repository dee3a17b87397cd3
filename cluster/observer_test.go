package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/clustertest"
	"github.com/covey-dev/covey/test/testenv"
)

// An observer converges with the voters, reads and writes through the leader, restarts
// without a quorum, and catches up.
func TestObserversFollowAndServe(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 6)
		ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
		defer cancel()
		var observer *clustertest.Node
		testenv.Eventually(t, "have an observer", func() error {
			standbys := 0
			for _, m := range fleet.Nodes()[0].Cluster().View().Members() {
				if m.Role == clusterpb.Role_ROLE_STANDBY {
					standbys++
				}
			}
			if found := fleet.Observers(); len(found) == 1 && standbys == 2 {
				observer = found[0]
				return nil
			}
			return fmt.Errorf("%d observers and %d standbys", len(fleet.Observers()), standbys)
		})

		if err := clustertest.PutValue(ctx, observer, "x", 1); err != nil {
			t.Fatalf("write through the observer: %v", err)
		}
		view, err := observer.Cluster().Consistent(ctx)
		if err != nil || clustertest.ValueOf(view, "x") != 1 {
			t.Fatalf("consistent read on the observer: %v", err)
		}
		fleet.AwaitSameState()

		// It catches up on writes made while it was down.
		observer.Kill()
		if err := clustertest.PutValue(ctx, fleet.Leader(), "x", 2); err != nil {
			t.Fatal(err)
		}
		observer.Start()
		observer.AwaitReady()
		fleet.AwaitSameState()

		// It keeps its state across a restart while all other nodes are down.
		for _, n := range fleet.Nodes() {
			if n != observer {
				n.Kill()
			}
		}
		observer.Kill()
		observer.Start()
		observer.AwaitReady()
		if got := clustertest.ValueOf(observer.Cluster().View(), "x"); got != 2 {
			t.Errorf("observer without a quorum reads %d, want 2", got)
		}
		short, cancelShort := context.WithTimeout(ctx, 500*time.Millisecond)
		defer cancelShort()
		if err := clustertest.PutValue(short, observer, "x", 3); err == nil {
			t.Error("observer wrote without a quorum")
		}
	})
}

// A standby replaces a voter that stays down. The old voter later returns with the same
// ID, in any role.
func TestLostVoterIsReplaced(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 4)
		ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
		defer cancel()
		leader := fleet.Leader()
		var lost *clustertest.Node
		for _, n := range fleet.Voters() {
			if n != leader {
				lost = n
			}
		}
		id := lost.Cluster().ID()
		lost.Kill()
		testenv.Eventually(t, "replace the lost voter", func() error {
			view := leader.Cluster().View()
			if view.Member(id).Role == clusterpb.Role_ROLE_VOTER {
				return errors.New("lost node still votes")
			}
			return nil
		})
		fleet.AwaitSettled()
		if err := clustertest.PutValue(ctx, leader, "while-off", 1); err != nil {
			t.Fatal(err)
		}
		lost.Start()
		lost.AwaitReady()
		if lost.Cluster().ID() != id {
			t.Error("node came back with another id")
		}
		fleet.AwaitSameState()
		fleet.AwaitSettled()
	})
}
