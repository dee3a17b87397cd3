package eventing

import (
	"testing"

	"github.com/covey-dev/covey/events/eventspb"
)

func TestAWindowSaysWhyAndForWhom(t *testing.T) {
	t.Parallel()
	const slower, failures = eventspb.Hold_CAUSE_SLOWER, eventspb.Hold_CAUSE_FAILURES
	for want, h := range map[string]*eventspb.Hold{
		`the queue's window lets 9 run at once, because calls took 340 ms instead of 200 ms when more ran`: {Cause: slower, LatestUs: 340_000, BaseUs: 200_000},
		`the queue's window lets 9 run at once, because calls of the group "acme" have failed`:             {Cause: failures, Group: "acme"},
		`the window of the group "acme" lets 9 run at once, because calls have failed`:                     {Cause: failures, Group: "acme", OfGroup: true},
		`the window of the calls without a group lets 9 run at once, because calls have failed`:            {Cause: failures, OfGroup: true},
		`the queue's window lets 9 run at once`:                                                            {},
	} {
		h.Reason, h.Limit = eventspb.Hold_REASON_WINDOW, 9
		if heldBy, got := describeHold(h); heldBy != "window" || got != want {
			t.Errorf("got %s: %s\nwant %s", heldBy, got, want)
		}
	}
}
