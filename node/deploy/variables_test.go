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
	}{
		{"nodejs", "NODE_OPTIONS", "--require ./tracing.js", 1, 0},
		{"nodejs", "NODE_OPTIONS", "--inspect=127.0.0.1:9229", 0, 0},
		{"python", "PYTHONHASHSEED", "0", 1, 0},
		{"http", "NODE_OPTIONS", "--require ./tracing.js", 0, 0},
		{"http", "NEXT_PUBLIC_API", "a", 0, 1},
		{"static", "API", "a", 0, 1},
		{"azure", "QUEUE", "a", 0, 1},
	} {
		cfg := &clusterpb.VersionConfig{Runtime: c.runtime}
		atDeploy := startupWarnings(cfg, map[string]string{c.name: c.value})
		atUpdate := UpdateWarnings(cfg, []wire.Change{{Setting: "memory"}, {Setting: "env." + c.name}})
		if len(atDeploy) != c.atDeploy || len(atUpdate) != c.atUpdate {
			t.Errorf("%+v: got %q and %q", c, atDeploy, atUpdate)
		}
	}
}
