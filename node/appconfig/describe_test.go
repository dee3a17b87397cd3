package appconfig

import (
	"slices"
	"testing"

	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client/wire"
)

func TestDescribeShowsASinglePart(t *testing.T) {
	t.Parallel()
	rows := Describe(&wire.FunctionSpec{Artifacts: []wire.Artifact{{Size: 22, Parts: []wire.Blob{{Size: 9 << 20}}}}})
	if want := (setting.Row{Label: "  parts", Value: "1 more (9 MiB)"}); !slices.Contains(rows, want) {
		t.Errorf("%v lacks %v", rows, want)
	}
}
