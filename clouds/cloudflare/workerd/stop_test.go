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

func TestEngineOutlastsItsCallsUnlessAnObjectCouldStayBusy(t *testing.T) {
	t.Parallel()
	for outlasts, w := range map[bool]Worker{true: {Bindings: []Binding{{Kind: D1}}}, false: {Classes: []Class{{Name: "Room"}}}} {
		h := host{bundle: Bundle{Workers: []Worker{w}}}
		if got := h.engineStopTime(15*time.Minute, 30*time.Second); (got*9/10 > 15*time.Minute) != outlasts {
			t.Errorf("%+v: the engine stops within %v", w, got)
		}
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
