package store

import (
	"fmt"
	"slices"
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

func (l *fixture) counts(queue string, nowMs int64) (ready, delayed uint64) {
	l.t.Helper()
	info, err := l.Inspect(queue, nowMs)
	if err != nil {
		l.t.Fatal(err)
	}
	return info.GetQueues()[0].GetReady(), info.GetQueues()[0].GetDelayed()
}

// fail puts messages, each of which has its attempt, into a backoff.
func (l *fixture) fail(queue string, from, count uint64, attempt uint32, delayMs int64) {
	l.t.Helper()
	var txns []*eventspb.Txn
	for seq := from; seq < from+count; seq++ {
		s := settle(queue, seq, attempt, eventspb.Verdict_VERDICT_RETRY)
		s.DelayMs = delayMs
		txns = append(txns, &eventspb.Txn{Settles: []*eventspb.Settle{s}})
	}
	for _, res := range l.apply(txns...) {
		if res.GetRefusal() != nil {
			l.t.Fatal(res.GetRefusal())
		}
	}
}

func (l *fixture) enqueue(queue string, count int) {
	l.t.Helper()
	var txns []*eventspb.Txn
	for i := range count {
		txns = append(txns, &eventspb.Txn{Appends: []*eventspb.Append{to(queue, fmt.Sprint(queue, i))}})
	}
	l.apply(txns...)
}

func TestCountsAreExactHoweverManyAreDue(t *testing.T) {
	t.Parallel()
	const many = 3*dueStep + 1
	l := newFixture(t)
	l.enqueue("large", many)
	l.enqueue("small", 50)
	l.fail("large", 1, many, 1, 100)
	l.fail("small", 1, 50, 1, 200)
	want := func(queue string, afterMs int64, wantReady, wantDelayed uint64) {
		t.Helper()
		if ready, delayed := l.counts(queue, l.ms+afterMs); ready != wantReady || delayed != wantDelayed {
			t.Errorf("after %d ms, %s has %d ready and %d delayed, want %d and %d", afterMs, queue, ready, delayed, wantReady, wantDelayed)
		}
	}
	want("small", 0, 0, 50)
	want("small", 300, 50, 0)
	want("large", 300, many, 0)
	want("small", 150, 0, 50) // a reader whose clock is behind
	l.ms += 300
	l.fail("small", 1, 10, 2, 5000)
	l.do(&eventspb.Txn{Purges: []*eventspb.Purge{{Queue: "small", Seqs: []uint64{11, 12}}}})
	want("small", 0, 38, 10)
	l.do(&eventspb.Txn{Purges: []*eventspb.Purge{{Queue: "large"}}})
	want("large", 0, 0, 0)
}

func TestStepsOfARetryFindEachMessageOnce(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	l.enqueue("q", 25)
	l.fail("q", 1, 25, 1, 60_000)
	span := &eventspb.Span{Until: 25, Limit: 10}
	var moved []uint64
	for {
		out := l.do(&eventspb.Txn{Redrives: []*eventspb.Redrive{{Queue: "q", RetriesWithinMs: 100_000, Span: span}}})
		moved = append(moved, out.GetMoved())
		l.fail("q", span.GetAfter()+1, out.GetMoved(), 2, 60_000) // they fail again before the next step
		if span.After = out.GetNextAfter(); span.GetAfter() == 0 {
			break
		}
	}
	if !slices.Equal(moved, []uint64{10, 10, 5}) {
		t.Errorf("the steps moved %v", moved)
	}
}

func TestPurgeNamesTheMessagesThatItUnblocks(t *testing.T) {
	t.Parallel()
	l := newFixture(t)
	for i, key := range []string{"a", "b", "a", "", "b", "c"} {
		m := events.Encode(&eventspb.Message{Id: fmt.Sprint(i), Key: key})
		l.do(&eventspb.Txn{Appends: []*eventspb.Append{{Queue: "q", Message: m}}})
	}
	out := l.do(&eventspb.Txn{Purges: []*eventspb.Purge{{Queue: "q", Seqs: []uint64{1, 4, 6}}}})
	if got := out.GetUnblocked(); len(got) != 1 || !slices.Equal(got[0].GetSeqs(), []uint64{3}) {
		t.Errorf("unblocked %v, want the second message of a", got)
	}
}
