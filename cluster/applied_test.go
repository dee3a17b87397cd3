package cluster_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clustertest"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/test/testenv"
)

func TestAwaitAppliedWaitsForReachableMembersOnly(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 6) // voters, standbys and an observer
		leader := fleet.Leader()
		c := leader.Cluster()
		testenv.Until(t, "gossip knows all nodes", func() bool {
			return !slices.ContainsFunc(c.Peers(), func(p cluster.Peer) bool { return !p.Alive })
		})
		write := func(limit uint32) {
			t.Helper()
			if err := clustertest.PutValue(t.Context(), leader, "x", limit); err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			if behind := c.AwaitApplied(t.Context(), c.View().Index()); behind != nil || time.Since(began) >= cluster.AppliedTimeout {
				t.Fatalf("%v are behind after %v", behind, time.Since(began))
			}
			for i, n := range fleet.Up() {
				if got := clustertest.ValueOf(n.Cluster().View(), "x"); got != limit {
					t.Errorf("node %d has limit %d, want %d", i, got, limit)
				}
			}
		}
		write(1)

		began := time.Now()
		if behind := c.AwaitApplied(t.Context(), c.View().Index()+1000); len(behind) != 6 || time.Since(began) != cluster.AppliedTimeout {
			t.Errorf("for an index that no node has, %v are behind after %v", behind, time.Since(began))
		}

		fleet.Nodes()[slices.IndexFunc(fleet.Nodes(), func(n *clustertest.Node) bool { return n != leader })].Kill()
		write(2)
	})
}

func TestQueryReportsEachMembersReplyOrError(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		var queries sync.Map
		fleet := clustertest.New(t)
		fleet.OnOpen(func(c *cluster.Cluster) {
			queries.Store(c.ID(), query.New(c, "Repeat", query.Member, query.Timeout, func(ctx context.Context, n int) (string, error) {
				if n < 0 {
					<-ctx.Done()
					return "late", ctx.Err()
				}
				return string(c.ID()) + strings.Repeat("x", n), nil
			}))
		})
		first, second := fleet.Bootstrap(), fleet.Join()
		fleet.AwaitSettled()
		stored, _ := queries.Load(first.Cluster().ID())
		q := stored.(*query.Query[int, string])
		const size = 5 << 20 // more than one gRPC message holds
		results := q.All(t.Context(), size)
		for _, r := range results {
			if r.Err != nil || r.Reply != string(r.Member.ID)+strings.Repeat("x", size) {
				t.Errorf("%s replied with %d bytes: %v", r.Member.Name, len(r.Reply), r.Err)
			}
		}
		if _, err := q.Ask(t.Context(), second.Cluster().ID(), 33<<20); len(results) != 2 || !strings.Contains(fmt.Sprint(err), "exceeds") {
			t.Errorf("%d results, and an oversized reply gave %v", len(results), err)
		}
		if results := q.All(t.Context(), -1); len(query.Missing(results)) != 2 || results[0].Reply+results[1].Reply != "" {
			t.Errorf("from members that hang: %v", results)
		}
		second.Kill()
		if missing := query.Missing(q.All(t.Context(), 0)); len(missing) != 1 {
			t.Errorf("with one member down, %v are missing", missing)
		}
	})
}
