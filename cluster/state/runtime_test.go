package state

import (
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

func TestNodeNeedsTheVersionsInterpreter(t *testing.T) {
	t.Parallel()
	bare := &Member{Runtimes: []string{"http", ManagedRuntime}}
	debian := &Member{Runtimes: []string{"http", "python"}, Versions: map[string]string{"python": "3.11"}}
	for _, tt := range []struct {
		runtime, base, builtFor string
		onBare, onDebian        bool
	}{
		{"python", "", "", false, true},
		{"python", "", "python3.11", false, true},
		{"python", "", "python3.13", false, false},
		{"http", "", "", true, true},
		{"http", "", "python3.11", false, true},
		{"python", "python3.11", "", true, false},
		{"http", "java21", "", true, false},
		{"lambda", "java21", "", false, false},
	} {
		cfg := &clusterpb.VersionConfig{Runtime: tt.runtime, Base: tt.base, Artifacts: []*clusterpb.Artifact{{Interpreter: tt.builtFor}}}
		if bare.Eligible(cfg) != tt.onBare || debian.Eligible(cfg) != tt.onDebian {
			t.Errorf("%+v: got %v and %v", tt, bare.Eligible(cfg), debian.Eligible(cfg))
		}
	}
}
