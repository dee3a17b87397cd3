package trigger

import (
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/internal/feature"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client/wire"
)

func parseSpec(t *testing.T, spec wire.TriggerSpec) *clusterpb.Trigger {
	t.Helper()
	parsed, err := Parse("default", "t", "f", setting.StructOf(&spec))
	if err != nil {
		t.Fatal(err)
	}
	return parsed
}

func TestTriggerWithoutGroupLimitsWorksBesideOlderNodes(t *testing.T) {
	t.Parallel()
	for _, spec := range []wire.TriggerSpec{{Async: true}, {Queue: "q"}} {
		if used := feature.Used(parseSpec(t, spec)); len(used) > 0 {
			t.Errorf("%+v uses %v", spec, used)
		}
	}
}

func TestGroupLimitsAreRefusedForDurableExecutions(t *testing.T) {
	t.Parallel()
	store := statetest.New(t)
	store.Node("n")
	store.Deploy("default", "f", &clusterpb.VersionConfig{Durable: true})
	err := CheckAgainst(store.View(), parseSpec(t, wire.TriggerSpec{Async: true, PerGroupRate: 1}))
	if err == nil || !strings.Contains(err.Error(), "perGroup") {
		t.Errorf("got %v", err)
	}
}
