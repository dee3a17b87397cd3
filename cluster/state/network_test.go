package state

import (
	"bytes"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

func TestNetworkRulesApplyToDeployedVersions(t *testing.T) {
	t.Parallel()
	l := newHarness(t)
	l.ok(member("weak", func(m *clusterpb.Member) { m.Network = clusterpb.NetworkMode_NETWORK_MODE_UNRESTRICTED }))
	l.ok(deploy("f"))
	f := key("f", 1)
	check := func(v *View, allow string, eligible bool) {
		t.Helper()
		cfg := v.Version(f).Config
		if got, ok := v.NetworkPolicy(f.App, cfg).Allow.String(), v.Member("weak").Eligible(cfg); got != allow || ok != eligible {
			t.Errorf("the list is %s and eligible is %v, want %s and %v", got, ok, allow, eligible)
		}
	}
	forCluster := func(r *clusterpb.NetworkRules) *clusterpb.Command {
		return &clusterpb.Command{Op: &clusterpb.Command_PutNetworkRules{PutNetworkRules: r}}
	}
	before := l.view()
	l.ok(forCluster(&clusterpb.NetworkRules{Ceiling: []string{"*.example.com"}}))
	check(before, "[internet]", true)
	check(l.view(), "[internet]", false)
	l.no(deploy("g", func(c *clusterpb.VersionConfig) { c.Network = []string{"example.org"} }), clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "ceiling")
	l.no(forCluster(&clusterpb.NetworkRules{Default: []string{"*"}}), clusterpb.RefusalCode_REFUSAL_CODE_INVALID, "--default-network")

	l.ok(forCluster(&clusterpb.NetworkRules{Default: []string{"none"}}))
	restored, err := ReadSnapshot(bytes.NewReader(snapshot(t, l.view())))
	if err != nil {
		t.Fatal(err)
	}
	check(restored, "[none]", false)
	if restored.ForNewCluster("next").NetworkRules() == nil {
		t.Error("a restored backup lost the rules")
	}
	l.ok(&clusterpb.Command{Op: &clusterpb.Command_PutLimits{PutLimits: &clusterpb.PutLimits{
		App: string(f.App), Limits: &clusterpb.Limits{Network: &clusterpb.NetworkRules{Default: []string{"internet"}}},
	}}})
	check(l.view(), "[internet]", true)
}
