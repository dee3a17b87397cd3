package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clustertest"
	"github.com/covey-dev/covey/test/testenv"
)

// longTimeouts keeps a busy machine from making a peer look unreachable.
func longTimeouts(c *cluster.Config) {
	c.Timings.Raft.Dial, c.Timings.Raft.Repair = testenv.Timeout/4, testenv.Timeout
}

// cloneOf copies a stopped node's data directory, and starts the node again.
func cloneOf(t *testing.T, fleet *clustertest.Fleet, n *clustertest.Node) *clustertest.Node {
	t.Helper()
	n.Kill()
	clone := fleet.Empty()
	if err := os.CopyFS(clone.Dir(), os.DirFS(n.Dir())); err != nil {
		t.Fatal(err)
	}
	n.Start()
	awaitSeen(t, fleet.Nodes()[0], n)
	return clone
}

// awaitSeen waits until by knows n's current process.
func awaitSeen(t *testing.T, by, n *clustertest.Node) {
	t.Helper()
	testenv.Eventually(t, "see the node", func() error {
		peers := by.Cluster().Peers()
		for _, p := range peers {
			if p.Alive && p.PeerAddress == n.Cluster().PeerAddress() && p.Boot == n.Cluster().Boot() {
				return nil
			}
		}
		return fmt.Errorf("peers are %+v", peers)
	})
}

func TestCloneIsRefusedAndAnOldCopyIsRepaired(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 2, clustertest.Tune(longTimeouts))
		fleet.AwaitSettled()
		original := fleet.Nodes()[1]
		clone := cloneOf(t, fleet, original)
		if err := clone.TryStart(); !errors.Is(err, cluster.ErrCloned) {
			t.Fatalf("start beside the original: %v", err)
		}
		original.Kill()
		clone.Start()
		if _, err := os.Stat(filepath.Join(clone.Dir(), "raft/control.damaged-1")); err != nil {
			t.Errorf("the old copy kept its log: %v", err)
		}
		awaitSeen(t, fleet.Nodes()[0], clone)
		fleet.AwaitSettled()
	})
}

// The clone starts while it cannot reach any peer port. It has the higher boot number and
// has been running for longer, but only the original has the latest write.
func TestOriginalOutlivesItsClone(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		var (
			cut          atomic.Bool
			cloneAddress atomic.Value
		)
		fleet := clustertest.Start(t, 2, clustertest.Tune(func(c *cluster.Config) {
			longTimeouts(c)
			dial := c.Dial
			c.Dial = func(ctx context.Context, to string) (net.Conn, error) {
				if to == cloneAddress.Load() || cut.Load() {
					return nil, errors.New("no route")
				}
				return dial(ctx, to)
			}
		}))
		fleet.AwaitSettled()
		leader, original := fleet.Nodes()[0], fleet.Nodes()[1]
		clone := cloneOf(t, fleet, original)
		testenv.Eventually(t, "write", func() error { return clustertest.PutValue(t.Context(), leader, "app", 6) })
		written := leader.Cluster().Group().LastIndex()
		testenv.Eventually(t, "replicate the write", func() error {
			if last := original.Cluster().Group().LastIndex(); last < written {
				return fmt.Errorf("the log ends at %d of %d", last, written)
			}
			return nil
		})
		cloneAddress.Store(clone.Config().Peer.Bind)
		cut.Store(true)
		for range 3 {
			clone.Kill()
			clone.Start()
		}
		awaitSeen(t, leader, clone)
		original.Kill()
		original.Start()
		cut.Store(false)
		testenv.Eventually(t, "stop the clone", func() error {
			if err := clone.Err(); !errors.Is(err, cluster.ErrCloned) {
				return fmt.Errorf("Run returned %w", err)
			}
			return nil
		})
		clone.Kill()
		awaitSeen(t, leader, original)
		testenv.Eventually(t, "replicate to the original", func() error {
			if id, _ := original.Cluster().Group().Leader(); id == "" {
				return errors.New("it has no leader")
			}
			return clustertest.PutValue(t.Context(), original, "app", 7)
		})
	})
}
