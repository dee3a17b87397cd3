package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clustertest"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/test/testenv"
)

// After every node restarts, they must form the same single cluster.
func TestRebootOfAllNodesEndsInOneCluster(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		// Keep the ports, as after a power failure. No node is left to relay new addresses.
		fleet := clustertest.Start(t, 3)
		before := fleet.Nodes()[0].Cluster().ClusterID()
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		for round := range testenv.Size(2, 50) {
			app := fmt.Sprintf("round-%d", round)
			if err := clustertest.PutValue(ctx, fleet.Nodes()[round%3], app, 7); err != nil {
				t.Fatalf("round %d: write: %v", round, err)
			}
			for _, n := range fleet.Nodes() {
				n.Kill()
			}
			start := time.Now()
			for _, n := range fleet.Nodes() {
				n.Start()
			}
			fleet.Leader()
			fleet.AwaitSettled()
			if took := time.Since(start); testenv.Soak() && took > 30*time.Second {
				t.Errorf("round %d: whole again after %v", round, took)
			}
			for _, n := range fleet.Nodes() {
				view, err := n.Cluster().Consistent(ctx)
				if err != nil {
					t.Fatalf("round %d: read: %v", round, err)
				}
				if view.ClusterID() != before || clustertest.ValueOf(view, app) != 7 {
					t.Fatalf("round %d: node %d lost the cluster or the write", round, n.Number)
				}
			}
		}
	})
}

// A killed node returns with the same ID on new ports.
func TestAddressChangeAfterKill(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 3, clustertest.NewPorts())
		ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
		defer cancel()
		// The last round kills the leader.
		victims := []*clustertest.Node{fleet.Nodes()[2], fleet.Leader()}
		for i, victim := range victims {
			id, address := victim.Cluster().ID(), victim.Cluster().PeerAddress()
			victim.Kill()
			victim.Start()
			victim.AwaitReady()
			if victim.Cluster().ID() != id || victim.Cluster().PeerAddress() == address {
				t.Fatalf("node came back as %s on %s", victim.Cluster().ID(), victim.Cluster().PeerAddress())
			}
			if err := clustertest.PutValue(ctx, victim, "back", uint32(i+1)); err != nil {
				t.Fatalf("write through the returned node: %v", err)
			}
			testenv.Eventually(t, "record the new address", func() error {
				for _, n := range fleet.Nodes() {
					m := n.Cluster().View().Member(id)
					if m == nil || m.PeerAddress != victim.Cluster().PeerAddress() {
						return fmt.Errorf("node %d has not recorded it", n.Number)
					}
					for _, p := range n.Cluster().Peers() {
						if p.ID == id && (!p.Alive || p.PeerAddress != victim.Cluster().PeerAddress()) {
							return fmt.Errorf("node %d sees %+v", n.Number, p)
						}
					}
				}
				return nil
			})
			fleet.AwaitSettled()
		}
		fleet.AwaitSameState()
	})
}

// The last of three nodes serves reads, even after a restart, and fails writes with
// ErrNoLeader.
func TestNoQuorumStillServes(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
		defer cancel()
		if err := clustertest.PutValue(ctx, fleet.Nodes()[0], "kept", 5); err != nil {
			t.Fatal(err)
		}
		fleet.AwaitSameState()
		last := fleet.Nodes()[2]
		fleet.Nodes()[0].Kill()
		fleet.Nodes()[1].Kill()
		check := func(when string) {
			t.Helper()
			if got := clustertest.ValueOf(last.Cluster().View(), "kept"); got != 5 {
				t.Errorf("%s: node reads %d, want 5", when, got)
			}
			short, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			err := clustertest.PutValue(short, last, "new", 1)
			if !errors.Is(err, cluster.ErrNoLeader) && !errors.Is(err, errdefs.ErrOutcomeUnknown) {
				t.Errorf("%s: write without quorum: %v", when, err)
			}
			if _, err := last.Cluster().Consistent(short); !errors.Is(err, cluster.ErrNoLeader) {
				t.Errorf("%s: consistent read without quorum: %v, want ErrNoLeader", when, err)
			}
		}
		check("alone")
		last.Kill()
		last.Start()
		last.AwaitReady()
		check("alone and restarted")
	})
}

// A partitioned leader must not serve stale reads after a new leader has accepted
// writes.
func TestStaleLeaderServesNoConsistentRead(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
		defer cancel()
		old := fleet.Leader()
		if err := clustertest.PutValue(ctx, old, "x", 1); err != nil {
			t.Fatal(err)
		}
		fleet.Isolate(old)
		// Read from the old leader throughout the partition. Each result must include all
		// previously acknowledged writes.
		var others []*clustertest.Node
		for _, n := range fleet.Nodes() {
			if n != old {
				others = append(others, n)
			}
		}
		testenv.Eventually(t, "write without the old leader", func() error {
			short, cancel := context.WithTimeout(ctx, 2*time.Second)
			defer cancel()
			return clustertest.PutValue(short, others[0], "x", 2)
		})
		short, cancelShort := context.WithTimeout(ctx, time.Second)
		defer cancelShort()
		if view, err := old.Cluster().Consistent(short); err == nil && clustertest.ValueOf(view, "x") != 2 {
			t.Errorf("isolated leader read %d as consistent, want 2", clustertest.ValueOf(view, "x"))
		} else if err != nil && !errors.Is(err, cluster.ErrNoLeader) {
			t.Errorf("isolated leader: %v, want ErrNoLeader", err)
		}
		fleet.Heal(old)
		testenv.Eventually(t, "catch up after the cut", func() error {
			if got := clustertest.ValueOf(old.Cluster().View(), "x"); got != 2 {
				return fmt.Errorf("healed leader reads %d", got)
			}
			return nil
		})
		fleet.AwaitSameState()
	})
}

// The leader cannot reach a follower, but the follower can reach the leader.
func TestAsymmetricPartition(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
		defer cancel()
		leader := fleet.Leader()
		var follower *clustertest.Node
		for _, n := range fleet.Nodes() {
			if n != leader {
				follower = n
			}
		}
		fleet.CutOneWay(leader, follower)
		// Writes still succeed through the partitioned node, which sees them via a new
		// leader or the feed.
		testenv.Eventually(t, "write through the cut node", func() error {
			short, cancel := context.WithTimeout(ctx, 3*time.Second)
			defer cancel()
			return clustertest.PutValue(short, follower, "x", 3)
		})
		testenv.Eventually(t, "see the write behind the cut", func() error {
			for _, n := range fleet.Nodes() {
				if got := clustertest.ValueOf(n.Cluster().View(), "x"); got != 3 {
					return fmt.Errorf("node %d reads %d", n.Number, got)
				}
			}
			return nil
		})
		fleet.HealOneWay(leader, follower)
		fleet.Leader()
		fleet.AwaitSameState()
	})
}

// A leader with a badly skewed clock transfers leadership.
func TestLeaderWithSkewedClockStepsDown(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 3)
		old := fleet.Leader()
		old.Clock.Skew(-time.Minute)
		testenv.Eventually(t, "lose the leadership to a right clock", func() error {
			if old.Cluster().IsLeader() {
				return errors.New("still leads")
			}
			if off := old.Cluster().ClockOffset(); off < 50*time.Second {
				return fmt.Errorf("measures an offset of %v", off)
			}
			return nil
		})
		ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
		defer cancel()
		// Its writes carry the leader's time.
		before := fleet.Leader().Cluster().View().Time()
		if err := clustertest.PutValue(ctx, old, "late", 1); err != nil {
			t.Fatal(err)
		}
		if after := old.Cluster().View().Time(); after.Before(before) {
			t.Errorf("state time went back from %v to %v", before, after)
		}
	})
}

// Every node rejects a removed node immediately.
func TestRemovedNodeIsCutOff(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
		defer cancel()
		leader := fleet.Leader()
		var victim *clustertest.Node
		for _, n := range fleet.Nodes() {
			if n != leader {
				victim = n
			}
		}
		id := victim.Cluster().ID()
		if err := leader.Cluster().RemoveMember(ctx, id); err != nil {
			t.Fatal(err)
		}
		if err := victim.Err(); !errors.Is(err, cluster.ErrRemoved) {
			t.Errorf("removed node returned %v, want ErrRemoved", err)
		}
		if _, err := leader.Cluster().Dial(ctx, id, "covey-rpc"); !errors.Is(err, cluster.ErrRemoved) {
			t.Errorf("dial of a removed node: %v, want ErrRemoved", err)
		}
		if err := clustertest.PutValue(ctx, leader, "after", 1); err != nil {
			t.Errorf("write after the removal: %v", err)
		}
		victim.Kill()
		fleet.AwaitSettled()
	})
}

// A node that serves its own deletion must answer before it stops, although it gets no more entries.
func TestRemovedNodeEndsItsRequests(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 2)
		leader := fleet.Leader()
		victim := fleet.Nodes()[1]
		if err := leader.Cluster().RemoveMember(t.Context(), victim.Cluster().ID()); err != nil {
			t.Fatal(err)
		}
		<-victim.Done()
		leader.Kill()
		if _, err := victim.Cluster().Consistent(t.Context()); !errors.Is(err, cluster.ErrRemoved) {
			t.Errorf("read on the removed node: %v, want ErrRemoved", err)
		}
	})
}

// With one of three voters down, removing a live one is refused.
func TestQuorumIsNotRemovedByMistake(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 3, clustertest.Tune(func(c *cluster.Config) { c.Timings.Raft.Replace = time.Hour }))
		ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
		defer cancel()
		leader := fleet.Leader()
		var rest []*clustertest.Node
		for _, n := range fleet.Nodes() {
			if n != leader {
				rest = append(rest, n)
			}
		}
		dead, live := rest[0].Cluster().ID(), rest[1].Cluster().ID()
		rest[0].Kill()
		testenv.Eventually(t, "notice the dead node", func() error {
			for _, p := range leader.Cluster().Peers() {
				if p.ID == dead && p.Alive {
					return errors.New("still seen alive")
				}
			}
			return nil
		})
		if err := leader.Cluster().RemoveMember(ctx, live); !errors.Is(err, cluster.ErrWouldLoseQuorum) {
			t.Errorf("removal of the quorum: %v, want ErrWouldLoseQuorum", err)
		}
		if err := leader.Cluster().RemoveMember(ctx, dead); err != nil {
			t.Errorf("removal of the dead node: %v", err)
		}
		if err := leader.Cluster().RemoveMember(ctx, "nobody"); err == nil {
			t.Error("removal of an unknown node succeeds")
		} else if _, ok := errors.AsType[*state.RefusalError](err); !ok {
			t.Errorf("removal of an unknown node: %v, want a refusal", err)
		}
	})
}

func TestDateMasksAClockThatIsSlightlyAhead(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		n := clustertest.Start(t, 3).Leader()
		n.Cluster().AwaitClock(t.Context())
		n.Clock.Skew(3 * time.Second)
		for range 30 {
			if date, confirmed := n.Cluster().Date(); !confirmed || time.Until(date).Abs() > time.Second/2 {
				t.Fatalf("the date is ahead by %v, and confirmed is %v", time.Until(date), confirmed)
			}
			time.Sleep(time.Second)
		}
	})
}
