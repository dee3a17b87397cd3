package deploy

import (
	"fmt"
	"slices"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/feature"
	"github.com/covey-dev/covey/node/client/wire"
)

func TestALargeUpdateForgetsNoFlag(t *testing.T) {
	t.Parallel()
	deployed, next := new(clusterpb.VersionConfig), new(clusterpb.VersionConfig)
	if err := RecordFlags(deployed, []string{"network"}); err != nil {
		t.Fatal(err)
	}
	var changes []wire.Change
	for i := range 2 * maxUpdated {
		changes = append(changes, wire.Change{Setting: fmt.Sprint("env.V", i)})
	}
	RecordUpdate(next, deployed, changes)
	if !slices.Equal(next.GetByHand()[:2], deployed.GetByHand()) || len(updated(next)) != maxUpdated || len(updated(deployed)) != 0 {
		t.Errorf("got %q", next.GetByHand())
	}
}

func TestThisBuildRecordsFlags(t *testing.T) {
	t.Parallel()
	if !slices.Contains(feature.Known(), flagsFeature) {
		t.Errorf("%s is no feature", flagsFeature)
	}
}
