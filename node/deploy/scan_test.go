package deploy

import (
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
)

func TestAThresholdNamesWhatItHasNotChecked(t *testing.T) {
	t.Parallel()
	view := newShop(t).View()
	native := &wire.Scan{App: "shop", Uncovered: []string{"native code"}}
	if got := scanWarnings(view, native, "high"); len(got) != 1 {
		t.Errorf("with a threshold: %q", got)
	}
	if got := append(scanWarnings(view, native, ""), scanWarnings(view, &wire.Scan{App: "shop"}, "high")...); got != nil {
		t.Errorf("without a threshold, or without a gap: %q", got)
	}
}
