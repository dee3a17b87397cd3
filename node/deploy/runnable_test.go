package deploy

import (
	"fmt"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
)

func TestNodesAreListedUpToABound(t *testing.T) {
	t.Parallel()
	var names []string
	for i := range 9 {
		names = append(names, fmt.Sprint("n", 8-i))
	}
	if got := summarizeNames(names); got != "n0, n1, n2, n3, n4 and 4 more" {
		t.Error(got)
	}
}

func TestStatusNamesAFunctionThatAnUpgradeHasStranded(t *testing.T) {
	t.Parallel()
	c := statetest.New(t)
	startWith := func(python string) {
		m := &clusterpb.Member{
			Id: "n1", Name: "n1", PeerAddress: "10.0.0.1:7071", Os: "linux", Arch: "amd64",
			Runtimes: []string{"python"}, Versions: map[string]string{"python": python},
		}
		c.Do(&clusterpb.Command{Op: &clusterpb.Command_PutMember{PutMember: &clusterpb.PutMember{Member: m}}})
	}
	startWith("3.11")
	for name, builtFor := range map[string]string{"native": "python3.11", "pure": ""} {
		code := &clusterpb.Artifact{Digest: fmt.Sprintf("sha256:%064d", 1), Interpreter: builtFor}
		cfg := state.WithDefaults(&clusterpb.VersionConfig{Runtime: "python", Artifacts: []*clusterpb.Artifact{code}})
		c.Do(&clusterpb.Command{Op: &clusterpb.Command_Deploy{Deploy: &clusterpb.Deploy{App: "shop", Name: name, Config: cfg}}})
	}
	if alerts := Stranded(c.View()); len(alerts) > 0 {
		t.Errorf("before the upgrade: %v", alerts)
	}
	startWith("3.13")
	const want = "no node can run function shop/native:1 (n1: python3.13, and the code was built for python3.11)"
	if alerts := Stranded(c.View()); len(alerts) != 1 || alerts[0].Text != want {
		t.Errorf("after the upgrade: %v", alerts)
	}
}
