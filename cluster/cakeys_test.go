package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/clustertest"
	"github.com/covey-dev/covey/test/testenv"
)

// holdsKeys reports whether a node's directory contains the CA keys.
func holdsKeys(n *clustertest.Node) bool {
	_, ca := os.Stat(filepath.Join(n.Dir(), "keys", "ca.key"))
	_, kek := os.Stat(filepath.Join(n.Dir(), "keys", "kek"))
	return ca == nil && kek == nil
}

// Only voters have the CA keys, and a demoted voter deletes them.
func TestOnlyVotersHaveCAKeys(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 4)
		ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
		defer cancel()
		check := func() error {
			for _, n := range fleet.Up() {
				m := n.Cluster().View().Member(n.Cluster().ID())
				if votes := m.Role == clusterpb.Role_ROLE_VOTER; votes != holdsKeys(n) {
					return fmt.Errorf("node %d: votes %v, holds keys %v", n.Number, votes, holdsKeys(n))
				}
			}
			return nil
		}
		testenv.Eventually(t, "keys with the voters only", check)

		leader := fleet.Leader()
		var voter *clustertest.Node
		for _, n := range fleet.Voters() {
			if n != leader {
				voter = n
			}
		}
		if err := leader.Cluster().SetDraining(ctx, voter.Cluster().ID(), true); err != nil {
			t.Fatal(err)
		}
		testenv.Eventually(t, "move the vote away", func() error {
			if m := leader.Cluster().View().Member(voter.Cluster().ID()); m.Role == clusterpb.Role_ROLE_VOTER {
				return errors.New("draining node still votes")
			}
			return nil
		})
		fleet.AwaitSettled()
		testenv.Eventually(t, "keys moved with the vote", check)
		if voter.Cluster().KEK() != nil {
			t.Error("demoted node still holds the key-encryption key in memory")
		}

		// Any voter can sign, so the first node is no longer needed.
		chosen := fleet.Nodes()[0]
		if err := leader.Cluster().SetDraining(ctx, voter.Cluster().ID(), false); err != nil {
			t.Fatal(err)
		}
		token, err := leader.Cluster().CreateJoinToken(ctx, time.Hour, 1)
		if err != nil {
			t.Fatal(err)
		}
		chosen.Kill()
		fleet.Leader()
		joiner := fleet.Empty()
		if err := cluster.Join(ctx, joiner.Config(), token); err != nil {
			t.Fatalf("join without the first node: %v", err)
		}
		joiner.Start()
		joiner.AwaitReady()
	})
}

// A voter that was away while it lost its vote has a log in which it still votes.
func TestAbsentVoterDeletesItsCAKeys(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 4)
		fleet.AwaitSettled()
		leader := fleet.Leader()
		voters := slices.DeleteFunc(fleet.Voters(), func(n *clustertest.Node) bool { return n == leader })
		absent := voters[0]
		id := absent.Cluster().ID()
		absent.Kill()
		bar := &clusterpb.UpdateMember{Id: string(id), NeverVote: new(true)}
		if err := leader.Cluster().Submit(t.Context(), &clusterpb.Command{Op: &clusterpb.Command_UpdateMember{UpdateMember: bar}}); err != nil {
			t.Fatal(err)
		}
		testenv.Eventually(t, "remove it from Raft", func() error {
			if role := leader.Cluster().View().Member(id).Role; role != clusterpb.Role_ROLE_OBSERVER {
				return fmt.Errorf("its role is %v", role)
			}
			return nil
		})
		absent.Start()
		testenv.Eventually(t, "delete the keys", func() error {
			if holdsKeys(absent) {
				return errors.New("the removed node still has them")
			}
			return nil
		})
	})
}

// Every node renews after two thirds of the certificate's lifetime, without a restart.
func TestCertificatesRenewThemselves(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 2, clustertest.Tune(func(c *cluster.Config) { c.Timings.Renew = 50 * time.Millisecond }))
		before := map[int]time.Time{}
		for _, n := range fleet.Nodes() {
			before[n.Number] = n.Cluster().CertificateExpires()
		}
		for _, n := range fleet.Nodes() {
			n.Clock.Skew(21 * 24 * time.Hour)
		}
		testenv.Eventually(t, "renew", func() error {
			for _, n := range fleet.Nodes() {
				if !n.Cluster().CertificateExpires().After(before[n.Number].Add(20 * 24 * time.Hour)) {
					return fmt.Errorf("node %d has its old certificate", n.Number)
				}
			}
			return nil
		})
		ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
		defer cancel()
		if err := clustertest.PutValue(ctx, fleet.Nodes()[1], "renewed", 1); err != nil {
			t.Error(err)
		}
	})
}

// All certificates have expired. Voters renew their own, then those of the other nodes.
func TestClusterReturnsAfterTwoMonthsOff(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 2,
			clustertest.Tune(func(c *cluster.Config) { c.Timings.Renew = 100 * time.Millisecond }))
		for _, n := range fleet.Nodes() {
			n.Stop()
			n.Clock.Skew(60 * 24 * time.Hour)
		}
		for _, n := range fleet.Nodes() {
			n.Start()
		}
		ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
		defer cancel()
		if err := clustertest.PutValue(ctx, fleet.Nodes()[1], "back", 1); err != nil {
			t.Fatal(err)
		}
		fleet.AwaitSameState()
	})
}
