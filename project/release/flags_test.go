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

func TestAnUnchangedFunctionGetsAVersionOnlyIfItsRecordWouldMislead(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		earlier, flags             []string
		overrides, oldNodes, wants bool
	}{
		"same flags":              {earlier: []string{"env.A", "memory"}, flags: []string{"memory", "env.A", "env.A"}},
		"moved to a flag":         {earlier: []string{}, flags: []string{"memory"}, wants: true},
		"moved to the file":       {earlier: []string{"memory"}, wants: true},
		"no record":               {flags: []string{"memory"}},
		"no record, and override": {flags: []string{"memory"}, overrides: true, wants: true},
		"nodes that refuse flags": {earlier: []string{"memory"}, oldNodes: true},
	} {
		r := &Release{
			Config: Config{Flags: c.flags, Overrides: c.overrides},
			Spec:   wire.AppSpec{Functions: map[string]wire.AppFunction{"api": {}}},
			Plan:   &wire.Plan{Versions: map[string]uint64{"api": 1}, RecordsFlags: !c.oldNodes},
		}
		if c.earlier != nil {
			r.Plan.Flags = map[string][]string{"api": c.earlier}
		}
		if got := r.requestFlagRecords(); got != c.wants || got != (r.Spec.Functions["api"].Flags != nil) {
			t.Errorf("%s: got %v, %+v", name, got, r.Spec.Functions["api"].Flags)
		}
	}
}
