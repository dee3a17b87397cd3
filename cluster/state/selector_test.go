package state

import (
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

func TestVersionWaitsOnlyWhileItsSelectorMatchesNoMember(t *testing.T) {
	t.Parallel()
	rented := map[string]string{"pool": "rented"}
	waiting := func(selector map[string]string) *clusterpb.Command {
		return deploy("f", limited(4, 4), func(c *clusterpb.VersionConfig) {
			c.NodeSelector = selector
			c.Runtime = "wasm"
		})
	}
	cfg := waiting(rented).GetDeploy().GetConfig()
	l := newHarness(t)
	l.ok(member("n1"))
	l.no(waiting(nil), codeNoNode, `"wasm"`)
	l.ok(waiting(rented))

	join := func(id string, ephemeral bool) {
		l.ok(member(id, func(m *clusterpb.Member) {
			m.Labels = rented
			m.Ephemeral = ephemeral
		}))
	}
	join("n2", true)
	l.no(waiting(rented), codeNoNode, `"wasm"`)
	if !l.view().MayWait(cfg) {
		t.Error("its work would not wait once n2 has departed")
	}
	join("n3", false)
	if l.view().MayWait(cfg) {
		t.Error("its work would wait although a permanent node matches")
	}
}
