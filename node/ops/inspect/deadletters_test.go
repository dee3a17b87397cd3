package inspect

import (
	"fmt"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/eventspb"
)

func TestDeadLetterAlertsAreBoundedAndLeaveOutExecutions(t *testing.T) {
	t.Parallel()
	queues := []*eventspb.QueueInfo{{Queue: "queue/shop/healthy", Ready: 3}, {Queue: "run/shop/order", Dead: 1}}
	for i := range 100 {
		queues = append(queues, &eventspb.QueueInfo{Queue: fmt.Sprintf("async/app-%d/mail", i), Dead: 2})
	}
	got := deadLetterAlerts(state.New().View(), queues)
	if len(got) != maxDeadQueues+1 {
		t.Fatalf("got %d alerts", len(got))
	}
	if first := got[0].Text; first != "async/mail of app app-0 has dead letters (2)" {
		t.Errorf("the first alert is %q", first)
	}
	if last := got[maxDeadQueues]; !strings.Contains(last.Remedy, "--app app-10`") || !strings.HasSuffix(last.Text, "(90)") {
		t.Errorf("the last alert is %q", last)
	}
}

func TestStatusSaysIfItHasNotCheckedAllDelayedEvents(t *testing.T) {
	t.Parallel()
	view := state.New().View()
	found := &eventspb.InspectResponse{Queues: []*eventspb.QueueInfo{{Queue: "queue/shop/orders", Ready: 1 << 20, Delayed: 1}, {Queue: "async/shop/mail", Delayed: 1 << 19}}}
	if got := uncheckedNotes(view, found); got != nil {
		t.Errorf("all were checked, but the notes are %q", got)
	}
	found.FailingTruncated = true
	if got := uncheckedNotes(view, found); len(got) != 1 || !strings.Contains(got[0], "async/mail has the most") {
		t.Errorf("some were left out, and the notes are %q", got)
	}
}
