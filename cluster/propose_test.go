package cluster_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/clustertest"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/feature"
	"github.com/covey-dev/covey/test/testenv"
)

func TestOnlyTheLeaderJudges(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 3, clustertest.Tune(func(cfg *cluster.Config) {
			cfg.CheckRanges = func(version *clusterpb.VersionConfig) error {
				if version.GetDescription() != cfg.Name {
					return errors.New("out of range on " + cfg.Name)
				}
				return nil
			}
		}))
		fleet.AwaitSettled()
		leader := fleet.Leader()
		for _, n := range fleet.Nodes() {
			name := n.Config().Name
			cfg := &clusterpb.VersionConfig{Runtime: "go", Description: name, Artifacts: []*clusterpb.Artifact{{Digest: strings.Repeat("a", 64)}}}
			result, err := n.Cluster().Propose(t.Context(), &clusterpb.Command{
				Op:     &clusterpb.Command_Deploy{Deploy: &clusterpb.Deploy{App: "shop", Name: name, Config: state.WithDefaults(cfg)}},
				Bounds: &clusterpb.Bounds{AccountBytes: 1}, // the leader's own replace them
			})
			want := "out of range on " + leader.Config().Name
			if n == leader {
				want = "<nil>"
			}
			if got := fmt.Sprint(errors.Join(err, state.Refused(result))); got != want {
				t.Errorf("a deploy through %s returned %s, want %s", name, got, want)
			}
		}
		fleet.AwaitSameState()
		view := leader.Cluster().View()
		refused := view.Audit(func(r *clusterpb.AuditRecord) bool { return r.GetAction() == "deploy" && r.GetReason() == "invalid" })
		if n := len(view.Functions("shop")); n != 1 || len(refused) != 2 {
			t.Errorf("the state has %d functions and %d records of refusals, want 1 and 2", n, len(refused))
		}
	})
}

func TestBurstOfFirstUsesIsOneProposal(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 3)
		fleet.AwaitSettled()
		c := fleet.Leader().Cluster()
		unused := feature.Missing(feature.Known(), c.View().Features())[:1]
		before := c.View().Index()
		var callers errgroup.Group
		for range 200 {
			callers.Go(func() error { return c.RequireFeatures(t.Context(), unused) })
		}
		if err := callers.Wait(); err != nil {
			t.Fatal(err)
		}
		if entries := c.View().Index() - before; entries != 1 {
			t.Errorf("the log has %d new entries, want 1", entries)
		}
	})
}

// A node serves as soon as it has started, which can be before its record shows its new build.
func TestUpgradedNodeUsesItsFeaturesAtOnce(t *testing.T) {
	t.Parallel()
	testenv.Simulate(t, func(t *testing.T) {
		fleet := clustertest.Start(t, 1)
		fleet.AwaitSettled()
		c := fleet.Leader().Cluster()
		for _, name := range feature.Missing(feature.Known(), c.View().Features())[:5] {
			older := c.View().Member(c.ID()).WithFeatures(feature.Missing(feature.Known(), []string{name}))
			check(t, c.Submit(t.Context(), &clusterpb.Command{Op: &clusterpb.Command_PutMember{PutMember: &clusterpb.PutMember{Member: older}}}))
			check(t, c.RequireFeatures(t.Context(), []string{name}))
		}
	})
}
