package deploy

import (
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/node/client/wire"
)

func TestVariablesWithoutEffectAreNamed(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		runtime, name, value string
		atDeploy, atUpdate   int
		refusesUpdate        bool
	}{
		{"nodejs", "NODE_OPTIONS", "--require ./tracing.js", 1, 0, true},
		{"nodejs", "NODE_OPTIONS", "--inspect=127.0.0.1:9229", 0, 0, false},
		{"python", "PYTHONHASHSEED", "0", 1, 0, true},
		{"http", "NODE_OPTIONS", "--require ./tracing.js", 0, 0, false},
		{"http", "NEXT_PUBLIC_API", "a", 0, 0, true},
		{"static", "API", "a", 0, 0, true},
		{"http", "PUBLIC_URL", "a", 0, 1, false},
		{"azure", "QUEUE", "a", 0, 1, false},
	} {
		cfg := &clusterpb.VersionConfig{Runtime: c.runtime}
		atDeploy := startupWarnings(cfg, map[string]string{c.name: c.value})
		atUpdate := UpdateWarnings(cfg, []wire.Change{{Setting: "memory"}, {Setting: "env." + c.name}})
		if err := CheckUpdate(cfg, map[string]string{c.name: c.value}, []wire.Change{{Setting: "env." + c.name}}); (err != nil) != c.refusesUpdate {
			t.Errorf("%+v: an update got %v", c, err)
		}
		if err := CheckUpdate(cfg, map[string]string{c.name: c.value}, []wire.Change{{Setting: "memory"}}); err != nil {
			t.Errorf("%+v: an update that leaves the variable got %v", c, err)
		}
		if len(atDeploy) != c.atDeploy || len(atUpdate) != c.atUpdate {
			t.Errorf("%+v: got %q and %q", c, atDeploy, atUpdate)
		}
	}
}
