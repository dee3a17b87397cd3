package broker_test

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// queueCases covers queues that are leased by name.
func queueCases() []testCase {
	return []testCase{
		{"messages-come-in-order", messagesInOrder},
		{"an-append-with-a-known-dedup-adds-nothing", dedupAddsNothing},
		{"a-retry-comes-back-as-the-next-attempt", retryComesBack},
		{"a-released-message-keeps-its-attempt", releaseKeepsAttempt},
		{"settled-lease-is-invalid", settledLeaseIsInvalid},
		{"settlements-are-atomic", settlementsAreAtomic},
		{"browse-and-redrive-dead-letters", deadLetters},
		{"one-message-in-flight-per-key", oneMessagePerKey},
		{"a-delayed-message-waits-for-its-time", delayedMessageWaits},
		{"purge-keeps-leased-messages", purgeKeepsLeased},
		{"a-dropped-queue-is-gone", droppedQueueIsGone},
		{"cancel-removes-message", cancelRemovesMessage},
		{"id-lookup-respects-prefix", lookupRespectsPrefix},
	}
}

func messagesInOrder(b *fixture) {
	q := b.queue("q")
	b.fill(q, 5, nil)
	b.want("messages", texts(b.take(q, 5)), "[0 1 2 3 4]")
	if again := b.lease(q, 5, 0); len(again) > 0 {
		b.Fatalf("%d messages were delivered twice", len(again))
	}
	b.want("leased", b.info(q).GetLeased(), 5)
}

func dedupAddsNothing(b *fixture) {
	q, s := b.queue("q"), b.stream("s")
	for _, a := range []*eventspb.Append{{Queue: q}, {Stream: s}} {
		a.Message, a.Dedup = events.Encode(textMessage("one"+a.GetStream(), "", "one")), "same"
		first := b.append(a)[0]
		a.Message = events.Encode(textMessage("two"+a.GetStream(), "", "two"))
		second := b.append(a)[0]
		if !second.GetDuplicate() || second.GetSeq() != first.GetSeq() || second.GetId() != first.GetId() {
			b.Errorf("second append got %v, not the receipt of the first: %v", second, first)
		}
	}
	b.want("ready", b.info(q).GetReady(), 1)
	txn := &eventspb.Txn{Dedup: "both/" + q, Appends: []*eventspb.Append{
		{Queue: q, Message: events.Encode(textMessage("three", "", "3"))}, {Stream: s, Message: events.Encode(textMessage("four", "", "4"))},
	}}
	first, err := b.Commit(b.ctx, txn)
	if err != nil {
		b.Fatal(err)
	}
	second, err := b.Commit(b.ctx, txn)
	if err != nil {
		b.Fatal(err)
	}
	for i, r := range second.GetReceipts() {
		if !r.GetDuplicate() || r.GetSeq() != first.GetReceipts()[i].GetSeq() || r.GetId() != first.GetReceipts()[i].GetId() {
			b.Errorf("the second transaction got %v, not the receipt of the first: %v", r, first.GetReceipts()[i])
		}
	}
	b.want("receipts", len(second.GetReceipts()), 2)
	b.want("ready", b.info(q).GetReady(), 2)
}

func retryComesBack(b *fixture) {
	q := b.queue("q")
	b.fill(q, 1, nil)
	first := b.take(q, 1)[0]
	b.want("attempt", first.GetLease().GetAttempt(), 1)
	later := time.Now().Add(300 * time.Millisecond)
	err := b.Settle(b.ctx, &eventspb.Settle{
		Lease: first.GetLease(), Verdict: eventspb.Verdict_VERDICT_RETRY, DelayMs: 300, Reason: "busy", FailedOn: "n2",
	})
	if err != nil {
		b.Fatal(err)
	}
	second := b.take(q, 1)[0]
	if early := time.Until(later); early > time.Millisecond {
		b.Errorf("message came back %v too early", early)
	}
	b.want("attempt", second.GetLease().GetAttempt(), 2)
	b.want("reason", second.GetLastReason(), "busy")
	b.want("node of the failure", second.GetFailedOn(), "n2")
	b.settle(eventspb.Verdict_VERDICT_DONE, second)
	b.want("left", b.info(q).GetReady()+b.info(q).GetDelayed()+b.info(q).GetLeased(), 0)
}

func releaseKeepsAttempt(b *fixture) {
	q := b.queue("q")
	b.fill(q, 1, nil)
	b.settle(eventspb.Verdict_VERDICT_RELEASE, b.take(q, 1)...)
	b.want("attempt", b.take(q, 1)[0].GetLease().GetAttempt(), 1)
}

func settledLeaseIsInvalid(b *fixture) {
	q := b.queue("q")
	b.fill(q, 1, nil)
	task := b.take(q, 1)[0]
	b.settle(eventspb.Verdict_VERDICT_DONE, task)
	err := b.Settle(b.ctx, &eventspb.Settle{Lease: task.GetLease(), Verdict: eventspb.Verdict_VERDICT_DONE})
	if !errors.Is(err, events.ErrLeaseLost) {
		b.Fatalf("second settlement: %v, want ErrLeaseLost", err)
	}
	if err := b.Extend(b.ctx, task.GetLease(), time.Minute); !errors.Is(err, events.ErrLeaseLost) {
		b.Fatalf("extend a settled lease: %v, want ErrLeaseLost", err)
	}
}

func settlementsAreAtomic(b *fixture) {
	q := b.queue("q")
	b.fill(q, 2, nil)
	tasks := b.take(q, 2)
	b.settle(eventspb.Verdict_VERDICT_DONE, tasks[0])
	err := b.Settle(b.ctx,
		&eventspb.Settle{Lease: tasks[1].GetLease(), Verdict: eventspb.Verdict_VERDICT_DONE},
		&eventspb.Settle{Lease: tasks[0].GetLease(), Verdict: eventspb.Verdict_VERDICT_DONE})
	if !errors.Is(err, events.ErrLeaseLost) {
		b.Fatalf("settle one valid and one stale lease: %v, want ErrLeaseLost", err)
	}
	b.settle(eventspb.Verdict_VERDICT_DONE, tasks[1]) // still valid
}

func deadLetters(b *fixture) {
	q := b.queue("q")
	b.fill(q, 3, nil)
	b.settle(eventspb.Verdict_VERDICT_DEAD, b.take(q, 3)...)
	dead := b.dead(q)
	b.want("dead letters", len(dead), 3)
	b.want("reason", dead[0].GetReason(), "settled by the test")
	b.want("place", dead[0].GetState(), eventspb.State_STATE_DEAD)
	b.commit(&eventspb.Txn{Purges: []*eventspb.Purge{{Queue: q, Seqs: []uint64{dead[0].GetSeq()}, Dead: true}}})
	out := b.commit(&eventspb.Txn{Redrives: []*eventspb.Redrive{{Queue: q}}})
	b.want("redriven", out.GetMoved(), 2)
	again := b.take(q, 2)
	b.want("messages", texts(again), "[1 2]")
	b.want("attempt", again[0].GetLease().GetAttempt(), 1)
	b.want("dead letters", b.info(q).GetDead(), 0)
}

func oneMessagePerKey(b *fixture) {
	q := b.queue("q")
	b.fill(q, 6, func(i int, _ *eventspb.Append, m *eventspb.Message) { m.Key = fmt.Sprint("key", i%2) })
	first := b.take(q, 2)
	b.want("first of each key", texts(first), "[0 1]")
	if more := b.lease(q, 6, 0); len(more) > 0 {
		b.Fatalf("%v came before their key was free", texts(more))
	}
	b.settle(eventspb.Verdict_VERDICT_DONE, first[1])
	b.want("next of the free key", texts(b.take(q, 1)), "[3]")
	b.settle(eventspb.Verdict_VERDICT_RETRY, first[0])
	b.want("a retry keeps its place", texts(b.take(q, 1)), "[0]")
	if more := b.lease(q, 6, 0); len(more) > 0 {
		b.Fatalf("%v came before their key was free", texts(more))
	}
}

func delayedMessageWaits(b *fixture) {
	q := b.queue("q")
	soon := time.Now().Add(300 * time.Millisecond)
	b.fill(q, 3, func(i int, a *eventspb.Append, _ *eventspb.Message) {
		a.DelayMs = []int64{time.Hour.Milliseconds(), 0, 300}[i]
	})
	got := b.take(q, 2)
	if early := time.Until(soon); early > time.Millisecond {
		b.Errorf("message came %v too early", early)
	}
	b.want("due messages", slices.Sorted(slices.Values(texts(got))), "[1 2]")
	b.want("delayed", b.info(q).GetDelayed(), 1)
}

func purgeKeepsLeased(b *fixture) {
	q := b.queue("q")
	b.fill(q, 4, nil)
	task := b.take(q, 1)[0]
	out := b.commit(&eventspb.Txn{Purges: []*eventspb.Purge{{Queue: q}}})
	b.want("purged", out.GetMoved(), 3)
	if more := b.lease(q, 4, 0); len(more) > 0 {
		b.Fatalf("%v came after they were purged", texts(more))
	}
	b.settle(eventspb.Verdict_VERDICT_RETRY, task)
	b.want("the leased message", texts(b.take(q, 1)), "[0]")
}

func droppedQueueIsGone(b *fixture) {
	q := b.queue("q")
	b.fill(q, 2, nil)
	task := b.take(q, 1)[0]
	b.commit(&eventspb.Txn{Drops: []*eventspb.Drop{{Queue: q}}})
	err := b.Settle(b.ctx, &eventspb.Settle{Lease: task.GetLease(), Verdict: eventspb.Verdict_VERDICT_DONE})
	if !errors.Is(err, events.ErrLeaseLost) {
		b.Fatalf("settle in a dropped queue: %v, want ErrLeaseLost", err)
	}
	b.fill(q, 1, func(_ int, _ *eventspb.Append, m *eventspb.Message) { m.Body = []byte("new") })
	b.want("messages of the new queue", texts(b.take(q, 2-1)), "[new]")
	if more := b.lease(q, 4, 0); len(more) > 0 {
		b.Fatalf("%v came from the dropped queue", texts(more))
	}
}

func cancelRemovesMessage(b *fixture) {
	q := b.queue("q")
	b.fill(q, 1, nil)
	id := q + "#0"
	found, err := b.Cancel(b.ctx, "", id)
	if err != nil {
		b.Fatal(err)
	}
	b.want("place", found.GetState(), eventspb.State_STATE_READY)
	if more := b.lease(q, 1, 0); len(more) > 0 {
		b.Fatal("a cancelled message was delivered")
	}
	if _, err := b.Cancel(b.ctx, "", id); !errors.Is(err, events.ErrNotFound) {
		b.Fatalf("cancel again: %v, want ErrNotFound", err)
	}
}

func lookupRespectsPrefix(b *fixture) {
	first, second := b.queue("a"), b.queue("b")
	id := "same " + b.app
	for _, q := range []string{first, second} {
		b.append(&eventspb.Append{Queue: q, Message: events.Encode(textMessage(id, "", ""))})
	}
	for _, q := range []string{first, second} {
		page, err := b.Browse(b.ctx, &eventspb.BrowseRequest{Prefix: q, Id: id})
		if err != nil || len(page.GetMessages()) != 1 {
			b.Fatalf("looked up in %s: %v, %v", q, page, err)
		}
		b.want("found in", page.GetMessages()[0].GetQueue(), q)
	}
	found, err := b.Cancel(b.ctx, second, id)
	if err != nil {
		b.Fatal(err)
	}
	b.want("cancelled in", found.GetQueue(), second)
	if _, err := b.Cancel(b.ctx, second, id); !errors.Is(err, events.ErrNotFound) {
		b.Fatalf("cancel again: %v, want ErrNotFound", err)
	}
	b.want("messages of the other queue", len(b.take(first, 1)), 1)
}
