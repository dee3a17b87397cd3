package release

import (
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/project/builder"
	"github.com/covey-dev/covey/project/manifest"
)

// Older builds, and programs that call the API, do not say which settings came from flags.
func TestWithoutARecordOfFlagsOnlyARemovalIsARisk(t *testing.T) {
	t.Parallel()
	spec := wire.FunctionSpec{MemoryBytes: 1 << 30, Env: map[string]string{"MODE": "b"}}
	for _, c := range []struct {
		change wire.Change
		risk   bool
	}{
		{wire.Change{Setting: "env.URL", From: wire.Redacted}, true},
		{wire.Change{Setting: "network", From: `["none"]`}, true},
		{wire.Change{Setting: "permissions", From: "[]"}, true},
		{wire.Change{Setting: "max-queued", From: "0", To: "128"}, true},
		{wire.Change{Setting: "env.MODE", From: wire.Redacted, To: wire.Redacted}, false},
		{wire.Change{Setting: "memory", From: "512MiB", To: "1GiB"}, false},
		{wire.Change{Setting: "timeout", To: "1m"}, false},
		{wire.Change{Setting: "code", From: "a", To: "b"}, false},
	} {
		r := &Release{
			Config: Config{File: new(manifest.App), Sources: []*builder.Source{{Manifest: &manifest.Manifest{Name: "api"}}}},
			Spec:   wire.AppSpec{Functions: map[string]wire.AppFunction{"api": {FunctionSpec: spec}}},
			Plan:   &wire.Plan{Steps: []wire.PlanStep{{Kind: "function", Name: "api", Changes: []wire.Change{c.change}}}},
		}
		r.compareFlags()
		if got := strings.Join(r.Risks, ""); strings.Contains(got, "has set in function api ("+c.change.Setting) != c.risk {
			t.Errorf("%+v: got %q", c.change, got)
		}
	}
}
