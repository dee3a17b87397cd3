package node_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins/plugintest/program"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

func numbered(prefix string, n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprint(prefix, i))
	}
	return keys
}

// stored counts the objects that a node has on its disk.
func stored(n *nodetest.Node, keys []string) (count int) {
	for _, key := range keys {
		if _, err := os.Stat(blobPath(n, digestOf(key))); err == nil {
			count++
		}
	}
	return count
}

func TestRentedMachinesTakeNoDataWithThem(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3)
	servers := slices.Clone(c.Nodes)
	cl := c.Client(servers[0])
	defer cl.Close()
	earlier, later := numbered("earlier", 10), numbered("later", 10)
	all := slices.Concat(earlier, later)
	storeObjects(t, cl, earlier...)
	rented := []*nodetest.Node{c.AddEphemeral(), c.AddEphemeral()}
	through := c.Client(rented[0])
	defer through.Close()
	for _, key := range later {
		if err := putObject(t.Context(), through, key); err != nil {
			t.Fatal(err)
		}
	}
	readObjects(t, through, all...)
	for _, n := range servers {
		testenv.Until(t, "each server has every object", func() bool { return stored(n, all) == len(all) })
	}
	if got := stored(rented[0], earlier) + stored(rented[1], all); got > 0 {
		t.Errorf("the ephemeral nodes were given %d copies", got)
	}

	// An hour passes.
	for _, n := range c.Nodes {
		want := len(all)
		if n.Cluster().Ephemeral() {
			want = 0
		}
		testenv.Eventually(t, "prune "+n.Config.Name, func() error {
			if _, err := n.Blobs().PruneReplicas(t.Context()); err != nil || stored(n, all) != want {
				return fmt.Errorf("it has %d objects, want %d: %v", stored(n, all), want, err)
			}
			return nil
		})
	}

	schedule := wire.BackupSchedule{Destination: t.TempDir(), EveryMS: 3_600_000, Keep: 1}
	if _, err := through.PutBackupSchedule(t.Context(), schedule); err == nil || !strings.Contains(err.Error(), "is ephemeral") {
		t.Errorf("backups on an ephemeral node: %v", err)
	}
	rented[0].Stop()
	if err := cl.RemoveNode(t.Context(), rented[1].Config.Name, false, nil); err != nil {
		t.Fatal(err)
	}
	_ = rented[1].AwaitExit()
	readObjects(t, cl, all...)
	awaitStatus(t, cl, "have all copies", func(s *wire.Status) bool {
		return s.Data.Blobs == len(all) && s.Data.UnderReplicated+s.Data.Unavailable+s.Data.Lost == 0
	})
}

func TestStoppedEphemeralNodeLeavesItsUsageAndNoShares(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 1, func(cfg *node.Config) { cfg.Labels = map[string]string{"host": cfg.Name} })
	server, rented := c.Nodes[0], c.AddEphemeral()
	cl := c.Client(server)
	defer cl.Close()
	// A share that waited for this timeout would fail the test.
	spec := wire.FunctionSpec{MaxConcurrency: 2, TimeoutMS: uint64((15 * time.Minute).Milliseconds())}
	deploy(t, c, "anywhere", "conformance", spec)
	spec.NodeSelector = rented.Config.Labels
	deploy(t, c, "selected", "conformance", spec)
	shares := func(function state.FunctionName) []state.ReservedShare {
		return server.Cluster().View().Reservation(state.FunctionKey{App: "default", Name: function}).Shares
	}
	for calls := uint64(1); calls <= 2; calls++ {
		for function, n := range map[state.FunctionName]*nodetest.Node{"anywhere": server, "selected": rented} {
			testenv.Until(t, "one node has the whole limit", func() bool {
				return slices.Equal(shares(function), []state.ReservedShare{{Node: n.Cluster().ID(), Share: 2}})
			})
		}
		testenv.Eventually(t, "call the function", func() error {
			_, err := cl.Invoke(t.Context(), order("selected", program.Input{Op: program.OpEcho}))
			return err
		})
		rented.Stop()
		testenv.Until(t, "the shares are gone", func() bool { return len(shares("selected")) == 0 })
		report, err := cl.Usage(t.Context(), wire.UsageQuery{App: "default", Function: "selected"})
		if err != nil {
			t.Fatal(err)
		}
		var got uint64
		for _, row := range report.Rows {
			got += row.Invocations - row.Errors
		}
		if got != calls {
			t.Fatalf("%d of %d calls are billed", got, calls)
		}
		if calls == 1 {
			rented.Start()
		}
	}
}
