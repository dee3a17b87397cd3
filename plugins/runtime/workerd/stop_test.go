package workerd

import (
	"testing"
	"time"
)

func TestStopWarnsIfItMayCutOffWaitUntil(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		waits bool
		delay time.Duration
		want  bool
	}{{false, 0, false}, {true, 0, true}, {true, 10 * time.Second, true}, {true, 30 * time.Second, false}} {
		h := host{bundle: Bundle{WaitsUntil: c.waits}, stopDelay: c.delay}
		if got := h.StopWarning(); (got != "") != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
