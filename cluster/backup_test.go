package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/clustertest"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/integrity"
	"github.com/covey-dev/covey/test/testenv"
)

func TestBackupBecomesANewCluster(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet, fresh := clustertest.Start(t, 2), clustertest.New(t)
		ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
		defer cancel()
		old := fleet.Nodes()[1]
		if err := clustertest.PutValue(ctx, old, "kept", 9); err != nil {
			t.Fatal(err)
		}
		var b bytes.Buffer
		view, err := old.Cluster().Backup(ctx, &b)
		if err != nil {
			t.Fatal(err)
		}
		if clustertest.ValueOf(view, "kept") != 9 {
			t.Error("backup is older than an acknowledged write")
		}
		key, err := os.ReadFile(filepath.Join(fleet.Nodes()[0].Dir(), "keys", "ca.key"))
		if err != nil {
			t.Fatal(err)
		}
		if bytes.Contains(b.Bytes(), key[40:80]) {
			t.Error("the authority's key is in the backup")
		}

		n := fresh.Empty()
		if _, err := restore(n.Config(), b.Bytes()[:b.Len()-3]); err == nil {
			t.Error("cut backup restored")
		}
		result, err := restore(n.Config(), b.Bytes())
		if err != nil {
			t.Fatal(err)
		}
		n.Start()
		n.AwaitReady()
		if n.Cluster().ClusterID() == old.Cluster().ClusterID() || result.ClusterID != n.Cluster().ClusterID() {
			t.Error("restored cluster has the old id")
		}
		if got := clustertest.ValueOf(n.Cluster().View(), "kept"); got != 9 {
			t.Errorf("restored state reads %d, want 9", got)
		}
		if got := n.Cluster().View().MemberCount(); got != 1 {
			t.Errorf("restored cluster has %d members, want 1", got)
		}
		// The restored cluster can grow and survives a restart.
		fresh.Join()
		n.Kill()
		n.Start()
		fresh.AwaitSettled()
		fresh.AwaitSameState()
		if got := clustertest.ValueOf(fresh.Nodes()[1].Cluster().View(), "kept"); got != 9 {
			t.Errorf("second node of the restored cluster reads %d, want 9", got)
		}
	})
}

// Two of three disks are lost. The survivor continues alone, the lost IDs are barred,
// and an observer adopts the survivor's state.
func TestRecoverFromLostQuorum(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
		defer cancel()
		if err := clustertest.PutValue(ctx, fleet.Nodes()[0], "kept", 4); err != nil {
			t.Fatal(err)
		}
		fleet.AwaitSameState()
		survivor := fleet.Nodes()[2]
		lost := map[state.NodeID]bool{}
		for _, n := range fleet.Nodes() {
			if n != survivor {
				lost[n.Cluster().ID()] = true
			}
			n.Kill()
		}
		id, cid := survivor.Cluster().ID(), survivor.Cluster().ClusterID()

		report, err := cluster.Recover(ctx, survivor.Config(), true)
		if err != nil {
			t.Fatal(err)
		}
		if report.Done || len(report.Removed) != 2 || !lost[report.Removed[0]] || !lost[report.Removed[1]] {
			t.Errorf("dry run reports %+v", report)
		}
		if report, err = cluster.Recover(ctx, survivor.Config(), false); err != nil || !report.Done {
			t.Fatalf("recover: %+v, %v", report, err)
		}
		if _, err := os.Stat(report.Backup); err != nil {
			t.Errorf("no backup of the Raft directory: %v", err)
		}
		survivor.Start()
		survivor.AwaitReady()
		if survivor.Cluster().ID() != id || survivor.Cluster().ClusterID() != cid {
			t.Error("survivor is another node or cluster now")
		}
		if err := clustertest.PutValue(ctx, survivor, "new", 1); err != nil {
			t.Fatalf("write after the recovery: %v", err)
		}
		view, err := survivor.Cluster().Consistent(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if clustertest.ValueOf(view, "kept") != 4 {
			t.Error("recovery lost the state")
		}
		testenv.Eventually(t, "retire the lost nodes", func() error {
			for n := range lost {
				if !survivor.Cluster().View().Removed(n) {
					return fmt.Errorf("node %s is not removed", n)
				}
			}
			return nil
		})
		// A lost node returns. It must not revive the old cluster.
		back := fleet.Nodes()[0]
		if err := back.TryStart(); !errors.Is(err, cluster.ErrRemoved) {
			t.Errorf("start of a retired node: %v, want ErrRemoved", err)
		}
		if _, err := survivor.Cluster().Dial(ctx, back.Cluster().ID(), "covey-rpc"); !errors.Is(err, cluster.ErrRemoved) {
			t.Errorf("survivor connected to a retired node: %v", err)
		}
		fleet.Join()
		fleet.AwaitSettled()
	})
}

func TestLeavingVoterIsReplaced(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 4)
		ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
		defer cancel()
		leaving := fleet.Leader()
		id := leaving.Cluster().ID()
		leave := &clusterpb.SetDraining{Id: string(id), Draining: true, Leaving: true} // which lets it go on without a vote
		if err := leaving.Cluster().Submit(ctx, &clusterpb.Command{Op: &clusterpb.Command_SetDraining{SetDraining: leave}}); err != nil {
			t.Fatal(err)
		}
		if err := leaving.Cluster().RemoveMember(ctx, id); err != nil {
			t.Fatal(err)
		}
		if err := leaving.Err(); !errors.Is(err, cluster.ErrRemoved) {
			t.Errorf("node that left returned %v, want ErrRemoved", err)
		}
		leaving.Kill()
		fleet.AwaitSettled()
		other := fleet.Leader()
		if !other.Cluster().View().Removed(id) {
			t.Error("node that left is still a member")
		}
		if err := clustertest.PutValue(ctx, other, "after", 1); err != nil {
			t.Error(err)
		}
	})
}

func TestSalvageReplaysTheSnapshotAndTheLog(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		n := clustertest.Start(t, 1).Nodes()[0]
		// The second round needs the snapshot that the first one wrote.
		apps := []string{"first", "second"}
		for round, app := range apps {
			testenv.Eventually(t, "write", func() error { return clustertest.PutValue(t.Context(), n, app, 4) })
			n.Kill()
			if err := errors.Join(os.Truncate(cluster.GroupMark(n.Dir(), "control"), 3), os.RemoveAll(filepath.Join(n.Dir(), "state"))); err != nil {
				t.Fatal(err)
			}
			if report, err := cluster.Recover(t.Context(), n.Config(), false); err != nil || len(report.Salvaged) != 1 {
				t.Fatalf("recover: %+v, %v", report, err)
			}
			n.Start()
			for _, kept := range apps[:round+1] {
				if clustertest.ValueOf(n.Cluster().View(), kept) != 4 {
					t.Errorf("the %s salvage lost the %s write", app, kept)
				}
			}
		}
	})
}

func TestEphemeralNodeHoldsUpNoSalvage(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 1)
		n, rented := fleet.Nodes()[0], fleet.JoinEphemeral()
		n.Kill()
		check(t, os.Truncate(cluster.GroupMark(n.Dir(), "control"), 3))
		if report, err := cluster.Recover(t.Context(), n.Config(), false); err != nil || len(report.Salvaged) != 1 {
			t.Fatalf("recover: %+v, %v", report, err)
		}
		n.Start()
		testenv.Eventually(t, "write", func() error { return clustertest.PutValue(t.Context(), n, "later", 4) })
		testenv.Until(t, "the ephemeral node follows", func() bool { return clustertest.ValueOf(rented.Cluster().View(), "later") == 4 })
	})
}

// The state ends before the second node joined, so only the log or peers.json knows of it.
func TestSalvageRefusesAMemberOfALargerCluster(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		for _, lost := range []string{"raft", "peers.json"} {
			fleet := clustertest.Start(t, 1)
			n := fleet.Nodes()[0]
			file := func(name string) string { return filepath.Join(n.Dir(), name) }
			alone, err := os.ReadFile(file("state/journal"))
			if err != nil {
				t.Fatal(err)
			}
			fleet.Join()
			testenv.Eventually(t, "save the peer", func() error {
				_, err := os.Stat(file("peers.json"))
				return err
			})
			n.Kill()
			if err := errors.Join(os.WriteFile(file("state/journal"), alone, 0o600), os.Truncate(file("control.mark"), 3), os.RemoveAll(file(lost))); err != nil {
				t.Fatal(err)
			}
			if _, err := cluster.Recover(t.Context(), n.Config(), false); !errors.Is(err, integrity.ErrDamaged) {
				t.Errorf("without %s: got %v, want ErrDamaged", lost, err)
			}
		}
	})
}

func TestRecoveredNodeStaysApartFromVotersThatStillRun(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		n := clustertest.Start(t, 3).Nodes()[2]
		n.Kill()
		if _, err := cluster.Recover(t.Context(), n.Config(), false); err != nil {
			t.Fatal(err)
		}
		n.Start()
		testenv.Eventually(t, "lead alone", func() error {
			if members := n.Cluster().View().MemberCount(); !n.Cluster().IsLeader() || members != 1 {
				return fmt.Errorf("it follows %q, with %d members", n.Cluster().Leader(), members)
			}
			return nil
		})
	})
}

func restore(cfg cluster.Config, backup []byte) (*cluster.InitResult, error) {
	r, err := cluster.BeginRestore(cfg.DataDir)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	if _, err := r.Write(backup); err != nil {
		return nil, err
	}
	return r.Finish(cfg, nil)
}
