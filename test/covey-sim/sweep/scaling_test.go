package sweep

import (
	"testing"

	"github.com/covey-dev/covey/test/covey-sim/workload"
	"github.com/covey-dev/covey/test/testenv"
)

func TestPolicyServesEveryRow(t *testing.T) {
	t.Parallel()
	all, err := Compare(workload.Table(), true)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range all {
		if !c.Passed() || c.Collapsed() || c.Policy.Instances > c.Row.Instances {
			t.Errorf("%s: got %+v, want 0.9 of %+v with up to %d instances", c.Name, c.Policy, c.Reference, c.Row.Instances)
		}
	}
}

func TestSoakPolicyServesRandomWorkloads(t *testing.T) {
	testenv.Slow(t)
	const rows = 1000
	missed, collapsed, err := Random(rows)
	if err != nil || len(missed) > rows/20 || len(collapsed) > 0 {
		t.Errorf("error %v; missed:\n%s\ncollapsed:\n%s", err, ScalingTable(missed), ScalingTable(collapsed))
	}
}
