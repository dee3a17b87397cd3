package cluster_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clustertest"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/test/testenv"
)

// One node bootstraps and four join concurrently.
func TestConcurrentJoinsFormOneCluster(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		for range testenv.Size(1, 100) {
			fleet := clustertest.New(t)
			first := fleet.Bootstrap()
			ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
			token, err := first.Cluster().CreateJoinToken(ctx, time.Hour, 0)
			if err != nil {
				t.Fatal(err)
			}
			var wg sync.WaitGroup
			for range 4 {
				n := fleet.Empty()
				wg.Go(func() {
					if err := cluster.Join(ctx, n.Config(), token); err != nil {
						t.Errorf("join: %v", err)
					} else if err := n.TryStart(); err != nil {
						t.Errorf("start: %v", err)
					}
				})
			}
			wg.Wait()
			fleet.AwaitSettled()
			ids, nodes := map[state.ClusterID]bool{}, map[state.NodeID]bool{}
			for _, n := range fleet.Up() {
				ids[n.Cluster().View().ClusterID()] = true
				nodes[n.Cluster().ID()] = true
			}
			if len(ids) != 1 || len(nodes) != 5 {
				t.Errorf("%d cluster ids and %d node ids, want 1 and 5", len(ids), len(nodes))
			}
			cancel()
			for _, n := range fleet.Up() {
				n.Kill()
			}
		}
	})
}

// Neither an empty nor a foreign data directory may lead to a second cluster.
func TestOnlyInitCreatesACluster(t *testing.T) {
	t.Parallel()
	fleet, foreign := clustertest.New(t), clustertest.New(t)
	first := fleet.Bootstrap()
	other := foreign.Bootstrap()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	token, err := first.Cluster().CreateJoinToken(ctx, time.Hour, 0)
	if err != nil {
		t.Fatal(err)
	}

	empty := fleet.Empty()
	if _, err := cluster.Open(empty.Config()); !errors.Is(err, cluster.ErrNotInitialized) {
		t.Errorf("open of an empty directory: %v, want ErrNotInitialized", err)
	}
	other.Kill()
	if err := cluster.Join(ctx, other.Config(), token); !errors.Is(err, cluster.ErrForeign) {
		t.Errorf("join of a foreign cluster's node: %v, want ErrForeign", err)
	}
	if _, err := cluster.Init(ctx, other.Config()); !errors.Is(err, cluster.ErrExists) {
		t.Errorf("second init: %v, want ErrExists", err)
	}
	first.Stop()
	if err := cluster.Join(ctx, first.Config(), token); err != nil {
		t.Errorf("join of a member is not a no-op: %v", err)
	}
}

// If a token's address now belongs to another cluster, the join fails before the secret
// is sent.
func TestJoinRejectsForeignCluster(t *testing.T) {
	t.Parallel()
	ours, theirs := clustertest.New(t), clustertest.New(t)
	a, b := ours.Bootstrap(), theirs.Bootstrap()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	token, err := a.Cluster().CreateJoinToken(ctx, time.Hour, 0)
	if err != nil {
		t.Fatal(err)
	}
	wrong := strings.Replace(token, a.Cluster().PeerAddress(), b.Cluster().PeerAddress(), 1)
	joiner := ours.Empty()
	if err := cluster.Join(ctx, joiner.Config(), wrong); !errors.Is(err, cluster.ErrForeign) {
		t.Fatalf("join at another cluster's address: %v, want ErrForeign", err)
	}
	// The token works once it also has a valid address.
	both := strings.Replace(token, "@", "@"+b.Cluster().PeerAddress()+",", 1)
	if err := cluster.Join(ctx, joiner.Config(), both); err != nil {
		t.Fatalf("join with one good address: %v", err)
	}
	if got := b.Cluster().View().MemberCount(); got != 1 {
		t.Errorf("other cluster has %d members, want 1", got)
	}
}

func TestJoinTokensAreBounded(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.New(t)
		first := fleet.Bootstrap()
		ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
		defer cancel()
		once, err := first.Cluster().CreateJoinToken(ctx, time.Hour, 1)
		if err != nil {
			t.Fatal(err)
		}
		short, err := first.Cluster().CreateJoinToken(ctx, time.Minute, 0)
		if err != nil {
			t.Fatal(err)
		}
		if err := cluster.Join(ctx, fleet.Empty().Config(), once); err != nil {
			t.Fatalf("first use: %v", err)
		}
		forged := strings.Replace(short, ".", ".x", 1)
		first.Clock.Skew(2 * time.Minute)
		for name, token := range map[string]string{"used up": once, "expired": short, "forged": forged, "malformed": "K10"} {
			n := fleet.Empty()
			if err := cluster.Join(ctx, n.Config(), token); !errors.Is(err, cluster.ErrBadCredential) {
				t.Errorf("%s token: %v, want ErrBadCredential", name, err)
			}
			if _, err := cluster.Open(n.Config()); !errors.Is(err, cluster.ErrNotInitialized) {
				t.Errorf("%s token left a node behind: %v", name, err)
			}
		}
		if got := first.Cluster().View().MemberCount(); got != 2 {
			t.Errorf("%d members, want 2", got)
		}
	})
}

func TestDataDirectoryHasOneOwner(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.New(t)
		n := fleet.Bootstrap()
		if _, err := cluster.Open(n.Config()); !errors.Is(err, cluster.ErrLocked) {
			t.Errorf("second open: %v, want ErrLocked", err)
		}
		if _, err := cluster.Recover(t.Context(), n.Config(), true); !errors.Is(err, cluster.ErrLocked) {
			t.Errorf("recover beside a daemon: %v, want ErrLocked", err)
		}
		boot := n.Cluster().Boot()
		n.Kill()
		n.Start()
		if got := n.Cluster().Boot(); got != boot+1 {
			t.Errorf("boot number %d after %d", got, boot)
		}
	})
}

// A wiped machine gets a new ID. Once removed, its old ID stays retired even if the old
// disk returns.
func TestWipedNodeIsANewNode(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
		defer cancel()
		victim := fleet.Nodes()[2]
		old := victim.Cluster().ID()
		victim.Kill()
		saved := victim.Dir() + ".saved"
		if err := os.Rename(victim.Dir(), saved); err != nil {
			t.Fatal(err)
		}

		up := fleet.Nodes()[0]
		token, err := up.Cluster().CreateJoinToken(ctx, time.Hour, 1)
		if err != nil {
			t.Fatal(err)
		}
		if err := cluster.Join(ctx, victim.Config(), token); err != nil {
			t.Fatal(err)
		}
		victim.Start()
		victim.AwaitReady()
		if victim.Cluster().ID() == old {
			t.Fatal("wiped node has its old id")
		}
		if err := up.Cluster().RemoveMember(ctx, old); err != nil {
			t.Fatal(err)
		}
		fleet.AwaitSettled()
		victim.Kill()

		// Restore the old disk, as if from a machine backup.
		if err := os.RemoveAll(victim.Dir()); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(saved, victim.Dir()); err != nil {
			t.Fatal(err)
		}
		if err := victim.TryStart(); !errors.Is(err, cluster.ErrRemoved) {
			t.Errorf("removed node ran on: %v, want ErrRemoved", err)
		}
		if up.Cluster().View().Member(old) != nil {
			t.Error("removed node is a member again")
		}
	})
}

func TestJoinAfterAnInterruptedInit(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 1)
		token, err := fleet.Leader().Cluster().CreateJoinToken(t.Context(), time.Hour, 0)
		if err != nil {
			t.Fatal(err)
		}
		n := fleet.Empty()
		_, err = cluster.Init(t.Context(), n.Config())
		if err := errors.Join(err, os.Remove(filepath.Join(n.Dir(), "node.json")), cluster.Join(t.Context(), n.Config(), token)); err != nil {
			t.Fatal(err)
		}
		n.Start()
		fleet.AwaitSettled()
	})
}

func TestJoinFailsUnlessTheClusterCanDialBack(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 2)
		voter, standby := fleet.Nodes()[0].Cluster(), fleet.Nodes()[1].Cluster()
		token, err := voter.CreateJoinToken(t.Context(), time.Hour, 1)
		if err != nil {
			t.Fatal(err)
		}
		forwarded := strings.Replace(token, voter.PeerAddress(), standby.PeerAddress(), 1)
		fleet.CutOneWay(fleet.Nodes()[0], fleet.Nodes()[1])
		for name, address := range map[string]string{"closed": "127.0.0.1:1", "of another node": voter.PeerAddress(), "filtered": standby.PeerAddress()} {
			for _, token := range []string{token, forwarded} {
				cfg := fleet.Empty().Config()
				cfg.Peer.Advertise = address
				if err := cluster.Join(t.Context(), cfg, token); !errors.Is(err, cluster.ErrNoDialBack) || !strings.Contains(err.Error(), address) {
					t.Errorf("port %s: %v, want ErrNoDialBack with the address", name, err)
				}
			}
		}
		if got := voter.View().MemberCount(); got != 2 {
			t.Errorf("%d members after the refusals, want 2", got)
		}
		if err := cluster.Join(t.Context(), fleet.Empty().Config(), token); err != nil {
			t.Errorf("the token's only use: %v", err)
		}
		fleet.Nodes()[0].Kill()
		if err := cluster.Join(t.Context(), fleet.Empty().Config(), token); !errors.Is(err, cluster.ErrUnreachable) {
			t.Errorf("join of a cluster that is down: %v, want ErrUnreachable", err)
		}
	})
}

func TestJoinTriesTheSeedsWhenTheTokensNodesAreGone(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 1)
		live := fleet.Leader().Cluster()
		token, err := live.CreateJoinToken(t.Context(), time.Hour, 0)
		if err != nil {
			t.Fatal(err)
		}
		host, _, _ := strings.Cut(live.PeerAddress(), ":")
		token = strings.Replace(token, "@"+host, "@127.9.9.9", 1)
		if err := cluster.Join(t.Context(), fleet.Empty().Config(), token); err == nil || !strings.Contains(err.Error(), "--seed") {
			t.Fatalf("join without a seed: %v", err)
		}
		for _, seed := range []string{host, host + ":7072"} {
			cfg := fleet.Empty().Config()
			cfg.Seeds = []string{seed}
			if err := cluster.Join(t.Context(), cfg, token); err != nil {
				t.Errorf("join with the seed %s: %v", seed, err)
			}
		}
	})
}
