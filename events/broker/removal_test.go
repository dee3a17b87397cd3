package broker_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/clustertest"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/test/testenv"
)

// The cluster shrinks from five nodes to one. Both groups must accept writes after each step.
func TestBothGroupsOutliveTheRemovalOfTheirLeaders(t *testing.T) {
	t.Parallel()
	for _, group := range []string{"control", "events"} {
		t.Run(group, func(t *testing.T) {
			t.Parallel()
			testenv.Simulate(t, func(t *testing.T) {
				f := newTestCluster(t, 5, clusterOptions{policy: served})
				for size := 4; size > 0; size-- {
					gone := f.removeLeader(group)
					if err := gone.Err(); !errors.Is(err, cluster.ErrRemoved) {
						t.Fatalf("the removed node returned %v", err)
					}
					f.kill(gone)
					f.AwaitSettled()
					f.awaitVoters(map[bool]int{true: 3, false: 1}[size >= 3])
					via := f.Up()[0]
					_, err := f.broker(via).Append(t.Context(), message(orders, fmt.Sprint(size), ""))
					if err := errors.Join(err, clustertest.PutValue(t.Context(), via, "app", 1)); err != nil {
						t.Fatalf("write with %d nodes: %v", size, err)
					}
				}
				last := f.Up()[0]
				if err := last.Cluster().RemoveMember(t.Context(), last.Cluster().ID()); !errors.Is(err, cluster.ErrWouldLoseQuorum) {
					t.Errorf("removal of the last node: %v", err)
				}
				if f.broker(last).Role() != raftgroup.Voter {
					t.Error("the last node has no vote")
				}
				leaseN(t, f.broker(last), 4)
			})
		})
	}
}

// removeLeader removes the leader of a group, after it has made sure that another node leads the
// other group. Each group would then keep a different voter, if it could choose.
func (c *testCluster) removeLeader(group string) *clustertest.Node {
	c.t.Helper()
	leaders := map[string]*clustertest.Node{}
	testenv.Eventually(c.t, "separate the leaders", func() (err error) {
		leaders["control"] = c.Leader()
		if leaders["events"], err = c.leader(); err == nil && leaders["events"] == leaders["control"] && len(c.Up()) > 2 {
			err = errors.Join(errors.New("one node leads both"), c.broker(leaders["events"]).TransferLeadership(c.t.Context()))
		}
		return err
	})
	id, voter := leaders[group].Cluster().ID(), leaders["control"].Cluster()
	leave := &clusterpb.SetDraining{Id: string(id), Draining: true, Leaving: true}
	if err := voter.Submit(c.t.Context(), &clusterpb.Command{Op: &clusterpb.Command_SetDraining{SetDraining: leave}}); err != nil {
		c.t.Fatal(err)
	}
	if err := voter.RemoveMember(c.t.Context(), id); err != nil {
		c.t.Fatal(err)
	}
	return leaders[group]
}
