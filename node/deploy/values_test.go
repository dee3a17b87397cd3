package deploy

import (
	"slices"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/feature"
)

func TestExactValuesWaitUntilEveryNodeKnowsThem(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.Node("a")
	spec := appFile(1, 1, nil)
	f := spec.Functions["f"]
	f.Runtime = "nodejs"
	f.Handler = "index.handler"
	spec.Functions["f"] = f
	plannedWith := func(features []string) *clusterpb.VersionConfig {
		member := s.View().Members()[0].WithFeatures(features)
		member.Runtimes = []string{"go", "nodejs"}
		s.Do(&clusterpb.Command{Op: &clusterpb.Command_PutMember{PutMember: &clusterpb.PutMember{Member: member}}})
		p, err := PlanRelease(s.situation(), spec)
		s.must(err)
		return p.Staged[slices.IndexFunc(p.Staged, func(op *clusterpb.Deploy) bool { return op.GetName() == "f" })].GetConfig()
	}

	older := slices.DeleteFunc(slices.Clone(feature.Known()), func(name string) bool { return strings.HasSuffix(name, ".exact_values") })
	if missing := feature.Missing(feature.Used(plannedWith(older)), older); missing != nil {
		t.Errorf("during an upgrade, a deploy needs %v", missing)
	}
	if cfg := plannedWith(feature.Known()); !cfg.GetExactValues() {
		t.Errorf("after the upgrade, a new version has %v", cfg)
	}
}
