package cluster_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/clustertest"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/feature"
	"github.com/covey-dev/covey/test/testenv"
)

func TestEphemeralNodesGetNoRole(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 1)
		server := fleet.Leader().Cluster()
		for range 3 {
			if !fleet.JoinEphemeral().Cluster().Ephemeral() {
				t.Error("the node does not know that it is ephemeral")
			}
		}
		<-time.After(2 * cluster.FastTimings().Vanished)
		if members := server.Group().Members(); len(members) != 1 || server.View().MemberCount() != 4 {
			t.Errorf("Raft has %v, and the state %d members", members, server.View().MemberCount())
		}
	})
}

func TestEphemeralNodeDepartsAndJoinsAgain(t *testing.T) {
	t.Parallel()
	for name, leave := range map[string]func(*clustertest.Node){"stopped": (*clustertest.Node).Stop, "killed": (*clustertest.Node).Kill} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testenv.Simulate(t, func(t *testing.T) {
				fleet := clustertest.Start(t, 1)
				server := fleet.Leader().Cluster()
				token, err := server.CreateEphemeralToken(t.Context(), time.Hour, 1)
				check(t, err)
				rented := fleet.JoinWith(fleet.Empty(), token)
				first := rented.Cluster().ID()
				leave(rented)
				if gone := server.View().Member(first) == nil; gone != (name == "stopped") {
					t.Errorf("gone at once: %v", gone)
				}
				testenv.Until(t, "it is gone", func() bool { return server.View().Member(first) == nil })
				if err := rented.TryStart(); !errors.Is(err, cluster.ErrDeparted) {
					t.Fatalf("start with the old key: %v", err)
				}
				check(t, cluster.Forget(rented.Dir()))
				if fleet.JoinWith(rented, token).Cluster().ID() == first {
					t.Error("it has kept its key")
				}
				if n := server.View().RemovedCount(); n != 0 {
					t.Errorf("%d tombstones", n)
				}
			})
		})
	}
}

func TestReplacementWaitsForThePlaceOfAVanishedNode(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 1)
		token, err := fleet.Leader().Cluster().CreateEphemeralToken(t.Context(), time.Hour, 1)
		check(t, err)
		first := fleet.JoinWith(fleet.Empty(), token)
		replacement := fleet.Empty()
		// After ErrBadCredential, systemd would not start the node again.
		if err := cluster.Join(t.Context(), replacement.Config(), token); err == nil || errors.Is(err, cluster.ErrBadCredential) {
			t.Fatalf("join while the token's only node runs: %v", err)
		}
		first.Kill()
		fleet.JoinWith(replacement, token)
	})
}

func TestRefusedJoinTakesNoPlace(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 1)
		server := fleet.Leader().Cluster()
		token, err := server.CreateEphemeralToken(t.Context(), time.Hour, 1)
		check(t, err)
		for name, change := range map[string]func(*clusterpb.Member){
			"old build":     func(m *clusterpb.Member) { m.Features = nil },
			"invalid label": func(m *clusterpb.Member) { m.Labels = map[string]string{"": "?"} },
		} {
			if err := cluster.JoinChanged(t.Context(), fleet.Empty().Config(), token, change); !errors.Is(err, cluster.ErrBadCredential) {
				t.Fatalf("%s: %v", name, err)
			}
		}
		fleet.JoinWith(fleet.Empty(), token)
	})
}

func TestSuspendedEphemeralNodeLearnsOfItsRemoval(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 1)
		server := fleet.Leader().Cluster()
		rented := fleet.JoinEphemeral()
		fleet.Isolate(rented)
		check(t, server.RemoveMember(t.Context(), rented.Cluster().ID()))
		<-time.After(time.Minute)
		fleet.Heal(rented)
		if err := rented.Err(); !errors.Is(err, cluster.ErrDeparted) {
			t.Errorf("got %v, want ErrDeparted", err)
		}
	})
}

func TestKeyOfADepartedNodeOpensNothing(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 2)
		leader := fleet.Leader()
		away := fleet.Nodes()[1]
		rented := fleet.JoinEphemeral()
		id := rented.Cluster().ID()
		awaitSeen(t, away, rented)
		fleet.AwaitSameState()
		peers, err := os.ReadFile(filepath.Join(away.Dir(), "peers.json"))
		check(t, err)
		rented.Stop()
		fleet.AwaitSameState()
		// It restarts without a quorum, and with a file from before the departure.
		away.Kill()
		leader.Kill()
		check(t, os.WriteFile(filepath.Join(away.Dir(), "peers.json"), peers, 0o600))
		away.Start()

		check(t, os.Remove(filepath.Join(rented.Dir(), "departed"))) // as a thief would
		rented.Start()
		if _, err := away.Cluster().Dial(t.Context(), id, "covey-rpc"); !errors.Is(err, cluster.ErrUnknownNode) {
			t.Errorf("dial the departed node: %v", err)
		}
		conn, err := rented.Cluster().Conn(t.Context(), away.Cluster().ID())
		check(t, err)
		if _, err := clusterpb.NewControlServiceClient(conn).Check(t.Context(), &clusterpb.CheckRequest{}); err == nil {
			t.Error("a member has answered the departed node")
		}
	})
}

func TestDeparturesShareOneGossipKey(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 1, clustertest.Tune(func(cfg *cluster.Config) { cfg.Timings.Rekey = time.Minute }))
		server := fleet.Leader()
		stays := fleet.JoinEphemeral()
		first := keysOf(t, server).GossipKey()
		for range 4 {
			fleet.JoinEphemeral().Stop()
		}
		if !slices.Equal(keysOf(t, server).GossipKey(), first) {
			t.Error("the key has changed at once")
		}
		<-time.After(time.Minute + 5*time.Second)
		second := keysOf(t, server).GossipKey()
		<-time.After(2 * time.Minute)
		if slices.Equal(second, first) || !slices.Equal(keysOf(t, server).GossipKey(), second) {
			t.Error("the key has not changed exactly once")
		}
		if !slices.Equal(keysOf(t, stays).GossipKey(), second) || server.Cluster().GossipPeers() != 1 {
			t.Errorf("the node that stays lacks the key, or gossip remembers others: %d", server.Cluster().GossipPeers())
		}
	})
}

func TestAbsentEphemeralNodeHoldsUpNoUpgrade(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 1, clustertest.Tune(func(cfg *cluster.Config) { cfg.Timings.Vanished = time.Hour }))
		server := fleet.Leader().Cluster()
		rented, other := fleet.JoinEphemeral(), fleet.Join()
		unused := feature.Missing(feature.Known(), server.View().Features())[:1]
		for _, n := range []*clustertest.Node{rented, other} {
			n.Kill()
			id := n.Cluster().ID()
			older := server.View().Member(id).WithFeatures(feature.Missing(feature.Known(), unused))
			check(t, server.Submit(t.Context(), &clusterpb.Command{Op: &clusterpb.Command_PutMember{PutMember: &clusterpb.PutMember{Member: older}}}))
			testenv.Until(t, "it is down", func() bool { return !server.Alive(id) })
		}
		if err := server.RequireFeatures(t.Context(), unused); !errors.Is(err, errdefs.ErrConflict) {
			t.Errorf("a permanent node lacks the feature: %v", err)
		}
		if server.View().Member(rented.Cluster().ID()) == nil {
			t.Error("the ephemeral node was removed in vain")
		}
		check(t, server.RemoveMember(t.Context(), other.Cluster().ID()))
		check(t, server.RequireFeatures(t.Context(), unused))
	})
}
