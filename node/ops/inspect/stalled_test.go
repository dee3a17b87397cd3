package inspect

import (
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/eventspb"
)

func TestStatusNamesEventsBehindCallsThatHang(t *testing.T) {
	t.Parallel()
	got := stalledAlerts(state.New().View(), []*eventspb.QueueInfo{
		{Queue: "queue/shop/busy", Ready: 900, Hold: &eventspb.Hold{Reason: eventspb.Hold_REASON_WINDOW}},
		{Queue: "queue/shop/empty", Hold: &eventspb.Hold{HangingMs: 60_000}},
		{Queue: "queue/shop/hooks", Ready: 7, Hold: &eventspb.Hold{HangingMs: 90_200}},
	})
	if want := "queue/hooks of app shop has waiting events (7), and its calls have only timed out for 1m30s"; len(got) != 1 || got[0].Text != want {
		t.Errorf("got %v", got)
	}
}

func TestStatusNamesAQueueThatFallsBehindBesideIdleNodes(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		hold          *eventspb.Hold
		cause, remedy string
	}{
		{&eventspb.Hold{Reason: eventspb.Hold_REASON_WINDOW, Limit: 12, WaitingMs: 300_000}, "5m0s, because calls are slower or fail if more than 12 run", "adaptive: false"},
		{&eventspb.Hold{Reason: eventspb.Hold_REASON_RATE, Limit: 2, WaitingMs: 300_000}, "rate is 2 a second", "raise its `rate`"},
		{&eventspb.Hold{Reason: eventspb.Hold_REASON_MAX_IN_FLIGHT, Limit: 4, WaitingMs: 300_000}, "at most 4", "maxConcurrency"},
		{hold: &eventspb.Hold{Reason: eventspb.Hold_REASON_WINDOW, Limit: 12, WaitingMs: 30_000}},
		{hold: &eventspb.Hold{WaitingMs: 300_000}},
		{},
	} {
		got := stalledAlerts(state.New().View(), []*eventspb.QueueInfo{{Queue: "queue/shop/orders", Ready: 900, Hold: c.hold}})
		named := len(got) == 1 && strings.Contains(got[0].Text, c.cause) && strings.Contains(got[0].Remedy, c.remedy)
		if named != (c.cause != "") {
			t.Errorf("%v: got %v", c.hold, got)
		}
	}
}
