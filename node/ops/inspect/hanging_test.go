package inspect

import (
	"testing"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/eventspb"
)

func TestStatusNamesEventsBehindCallsThatHang(t *testing.T) {
	t.Parallel()
	got := hangingAlerts(state.New().View(), []*eventspb.QueueInfo{
		{Queue: "queue/shop/busy", Ready: 900, Hold: &eventspb.Hold{Reason: eventspb.Hold_REASON_WINDOW}},
		{Queue: "queue/shop/empty", Hold: &eventspb.Hold{HangingMs: 60_000}},
		{Queue: "queue/shop/hooks", Ready: 7, Hold: &eventspb.Hold{HangingMs: 90_200}},
	})
	if want := "queue/hooks of app shop has waiting events (7), and its calls have only timed out for 1m30s"; len(got) != 1 || got[0].Text != want {
		t.Errorf("got %v", got)
	}
}
