package store

import (
	"fmt"
	"testing"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

func TestDroppedQueueIsSweptIncrementally(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	l.file.NoSync = true
	many := &eventspb.Txn{}
	for i := range 2*maxSweep + 10 {
		many.Appends = append(many.Appends, to("q", fmt.Sprint("m", i)))
	}
	last := l.do(many).GetReceipts()[2*maxSweep+9].GetSeq()
	l.do(&eventspb.Txn{Drops: []*eventspb.Drop{{Queue: "q"}}})
	// The queue disappears immediately, and later appends create a new one.
	if got, err := l.Find("", "m7"); got != nil || err != nil {
		t.Errorf("found %v, %v", got, err)
	}
	if seq := l.do(&eventspb.Txn{Appends: []*eventspb.Append{to("q", "new")}}).GetReceipts()[0].GetSeq(); seq <= last {
		t.Errorf("sequence number %d was reused", seq)
	}
	entries := 0
	for ; entries < 10; entries++ {
		if _, ok, err := l.NextExpiry(); err != nil || !ok {
			break
		}
		l.do(&eventspb.Txn{})
	}
	if entries < 2 || entries == 10 {
		t.Errorf("cleared in %d entries", entries)
	}
	if left := len(dump(t, l.Store)); left != 7 {
		// Expect the state, its sum, the queue, two lists, the new message and its ID.
		t.Errorf("%d keys are left", left)
	}
}

func TestPurgeKeepsLeasedMessages(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	l.do(&eventspb.Txn{Appends: []*eventspb.Append{to("q", "a"), to("q", "b"), to("q", "c")}})
	if out := l.do(&eventspb.Txn{Purges: []*eventspb.Purge{{Queue: "q", Except: []uint64{2}}}}); out.GetMoved() != 2 {
		t.Errorf("purged %d messages", out.GetMoved())
	}
	l.do(&eventspb.Txn{Settles: []*eventspb.Settle{settle("q", 2, 1, eventspb.Verdict_VERDICT_DONE)}})
}

func TestRedriveInvalidatesOldLeases(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	a := &eventspb.Append{Queue: "q", Message: events.Encode(&eventspb.Message{Id: "a"})}
	l.do(&eventspb.Txn{Appends: []*eventspb.Append{a}})
	l.do(&eventspb.Txn{Settles: []*eventspb.Settle{settle("q", 1, 1, eventspb.Verdict_VERDICT_DEAD)}})
	if found, err := l.Find("", "a"); err != nil || found.GetState() != eventspb.State_STATE_DEAD || found.GetReason() != "because" {
		t.Errorf("found %v, %v", found, err)
	}
	l.do(&eventspb.Txn{Redrives: []*eventspb.Redrive{{Queue: "q"}}})
	res := l.apply(&eventspb.Txn{Settles: []*eventspb.Settle{settle("q", 1, 1, eventspb.Verdict_VERDICT_DONE)}})
	if res[0].GetRefusal() == nil {
		t.Error("a stale lease settled the message")
	}
	got, err := l.Message("q", 2)
	if err != nil || got.GetAttempt() != 1 || got.GetReason() != "" || got.GetAcceptedMs() == 0 {
		t.Errorf("redriven: %v, %v", got, err)
	}
}

func TestRedrivenMessageShowsThatItReachedAFunction(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	l.do(&eventspb.Txn{Appends: []*eventspb.Append{{Queue: "q", Message: events.Encode(&eventspb.Message{Id: "a"})}}})
	dead := settle("q", 1, 1, eventspb.Verdict_VERDICT_DEAD)
	dead.FailedOn = "n1"
	l.do(&eventspb.Txn{Settles: []*eventspb.Settle{dead}})
	l.do(&eventspb.Txn{Redrives: []*eventspb.Redrive{{Queue: "q"}}})
	l.do(&eventspb.Txn{Settles: []*eventspb.Settle{settle("q", 2, 1, eventspb.Verdict_VERDICT_RETRY)}})
	if got, err := l.Message("q", 2); err != nil || got.GetFailedOn() != "n1" {
		t.Errorf("redriven: %v, %v", got, err)
	}
}

func TestAnEventsAgeCountsFromItsFirstDelivery(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	for queue, restarts := range map[string]bool{"trigger/a/t": true, "async/a/f": false} {
		l.do(&eventspb.Txn{Appends: []*eventspb.Append{{Queue: queue, Message: events.Encode(&eventspb.Message{Id: "a"})}}})
		var since []int64
		for attempt := range uint32(3) {
			got, _ := l.Message(queue, 1)
			since = append(since, got.GetAcceptedMs())
			l.do(&eventspb.Txn{Settles: []*eventspb.Settle{settle(queue, 1, attempt+1, eventspb.Verdict_VERDICT_RETRY)}})
		}
		if since[1] > since[0] != restarts || since[2] != since[1] {
			t.Errorf("the age in %s counts from %v", queue, since)
		}
	}
}

func TestRecordOutlivesItsStreamWhileAQueueNeedsIt(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	l.do(&eventspb.Txn{Subscribes: []*eventspb.Subscribe{{Stream: "t", Queue: "q"}, {Stream: "t", Queue: "r"}}})
	l.do(&eventspb.Txn{Appends: []*eventspb.Append{{Stream: "t", Message: events.Encode(&eventspb.Message{Id: "a", Body: []byte("once")})}}})
	l.do(&eventspb.Txn{Feeds: []*eventspb.Feed{
		{Stream: "t", Queue: "q", To: 1, Accepted: []uint64{1}}, {Stream: "t", Queue: "r", To: 1, Accepted: []uint64{1}},
	}})
	l.do(&eventspb.Txn{Drops: []*eventspb.Drop{{Stream: "t"}}})
	l.do(&eventspb.Txn{}) // sweeps
	l.do(&eventspb.Txn{Settles: []*eventspb.Settle{settle("q", 1, 1, eventspb.Verdict_VERDICT_DONE)}})
	got, err := l.Message("r", 1)
	if err != nil || string(got.GetMessage().GetBody()) != "once" {
		t.Fatalf("the other queue has %v, %v", got, err)
	}
	l.do(&eventspb.Txn{Settles: []*eventspb.Settle{settle("r", 1, 1, eventspb.Verdict_VERDICT_DONE)}})
	for key := range dump(t, l.Store) {
		if key[:7] == "records" {
			t.Errorf("%s is left", key)
		}
	}
}
