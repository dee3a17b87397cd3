package workerd

import (
	"encoding/json"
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

func TestEngineWithObjectsOutlastsItsCalls(t *testing.T) {
	t.Parallel()
	h := host{bundle: Bundle{Workers: []Worker{{Classes: []Class{{Name: "Room"}}}}}}
	if got := h.engineStopTime(15*time.Minute, 30*time.Second); got*9/10 < 15*time.Minute {
		t.Errorf("the engine stops within %v", got)
	}
}

func TestRetryOfOneMessageOverridesTheDelayOfAll(t *testing.T) {
	t.Parallel()
	var o outcome
	err := json.Unmarshal([]byte(`{"retryBatch":{"retry":true,"delaySeconds":60},"retryMessages":[{"msgId":"a","delaySeconds":0},{"msgId":"b"}]}`), &o)
	if got := string(encode([]*int{o.delay("a"), o.delay("b"), o.delay("c")})); err != nil || got != "[0,null,60]" {
		t.Errorf("got %s, %v", got, err)
	}
}
