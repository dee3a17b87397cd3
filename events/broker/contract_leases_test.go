package broker_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// leaseCases covers delivery and lease expiry.
func leaseCases() []testCase {
	return []testCase{
		{"lease-expires", leaseExpires},
		{"poison-message-is-dead-lettered", poisonIsDeadLettered},
		{"extended-lease-lasts", extendedLeaseLasts},
		{"only-served-queues-are-offered", onlyServedQueues},
		{"a-batch-waits-for-more", batchWaits},
		{"retry-is-delivered-alone", retryIsDeliveredAlone},
		{"in-flight-is-bounded", inFlightIsBounded},
		{"busy-queue-does-not-starve-others", busyQueueDoesNotStarveOthers},
		{"waiting-node-is-woken", waitingNodeIsWoken},
		{"cancel-revokes-task", cancelRevokesTask},
	}
}

func leaseExpires(b *fixture) {
	q := b.queue("q")
	b.fill(q, 1, nil)
	works, err := b.Lease(b.ctx, &eventspb.LeaseRequest{Queue: q, Max: 1, LeaseMs: 50})
	if err != nil || len(works) != 1 {
		b.Fatalf("lease: %v, %v", works, err)
	}
	b.want("attempt", b.take(q, 1)[0].GetLease().GetAttempt(), 2)
	old := works[0].Tasks[0].GetLease()
	if err := b.Settle(b.ctx, &eventspb.Settle{Lease: old, Verdict: eventspb.Verdict_VERDICT_DONE}); !errors.Is(err, events.ErrLeaseLost) {
		b.Fatalf("settle with the old lease: %v, want ErrLeaseLost", err)
	}
}

func poisonIsDeadLettered(b *fixture) {
	q := b.queue("q")
	b.set(q, events.Policy{Attempts: 2})
	b.fill(q, 1, nil)
	lose := func() {
		works, err := b.Lease(b.ctx, &eventspb.LeaseRequest{Queue: q, Max: 1, LeaseMs: 20, WaitMs: waitTimeout.Milliseconds()})
		if err != nil || len(works) != 1 {
			b.Fatalf("lease: %v, %v", works, err)
		}
	}
	lose()
	b.settle(eventspb.Verdict_VERDICT_RETRY, b.take(q, 1)...) // an ordinary failure, not a lost lease
	lose()
	b.eventually(func() string {
		if n := b.info(q).GetDead(); n != 1 {
			return fmt.Sprintf("there are %d dead letters, want 1", n)
		}
		return ""
	})
}

func extendedLeaseLasts(b *fixture) {
	q := b.queue("q")
	b.fill(q, 1, nil)
	task := b.take(q, 1)[0]
	if err := b.Extend(b.ctx, task.GetLease(), time.Hour); err != nil {
		b.Fatal(err)
	}
	if more := b.lease(q, 1, 0); len(more) > 0 {
		b.Fatal("the message was redelivered")
	}
	if err := b.Extend(b.ctx, task.GetLease(), 20*time.Millisecond); err != nil {
		b.Fatal(err)
	}
	b.want("attempt", b.take(q, 1)[0].GetLease().GetAttempt(), 2)
}

// leaseAny leases from any served queue.
func (b *fixture) leaseAny(limit int, wait time.Duration) []*events.Work {
	b.Helper()
	works, err := b.Lease(b.ctx, &eventspb.LeaseRequest{Max: int32(limit), WaitMs: wait.Milliseconds()})
	if err != nil {
		b.Fatal(err)
	}
	return works
}

func (b *fixture) finish(works ...*events.Work) {
	b.Helper()
	for _, w := range works {
		b.settle(eventspb.Verdict_VERDICT_DONE, w.Tasks...)
	}
}

func onlyServedQueues(b *fixture) {
	served, other := b.queue("served"), b.queue("other")
	b.serve(served, events.Policy{})
	b.fill(other, 1, nil)
	b.fill(served, 2, nil)
	var works []*events.Work
	for len(works) < 2 {
		works = append(works, b.leaseAny(4, waitTimeout)...)
	}
	for _, w := range works {
		b.want("queue", w.Queue, served)
		b.want("batch", len(w.Tasks), 1)
		if w.Tasks[0].Revoked == nil || w.Tasks[0].Revoked.Err() != nil {
			b.Error("a new task has no valid lease")
		}
	}
	b.finish(works...)
	if more := b.leaseAny(4, 0); len(more) > 0 {
		b.Fatalf("got messages from a queue that is not served: %v", more[0].Queue)
	}
}

func batchWaits(b *fixture) {
	q := b.queue("q")
	b.serve(q, events.Policy{Batch: 3, Window: 500 * time.Millisecond})
	start := time.Now()
	b.fill(q, 4, nil)
	full := b.leaseAny(3, waitTimeout)
	b.want("first batch", len(full[0].Tasks), 3)
	rest := b.leaseAny(3, waitTimeout)
	b.want("second batch", len(rest[0].Tasks), 1)
	if took := time.Since(start); took < 500*time.Millisecond {
		b.Errorf("a batch of one waited only %v for more", took)
	}
	b.finish(slices.Concat(full, rest)...)
}

func retryIsDeliveredAlone(b *fixture) {
	q := b.queue("q")
	b.serve(q, events.Policy{Batch: 4, Window: time.Hour})
	b.fill(q, 4, nil)
	batch := b.leaseAny(4, waitTimeout)
	b.want("first batch", len(batch[0].Tasks), 4)
	b.settle(eventspb.Verdict_VERDICT_RETRY, batch[0].Tasks...)
	for seen := 0; seen < 4; {
		again := b.leaseAny(4, waitTimeout)
		for _, w := range again {
			b.want("batch size", len(w.Tasks), 1)
		}
		seen += len(again)
		b.finish(again...)
	}
}

func inFlightIsBounded(b *fixture) {
	q := b.queue("q")
	b.serve(q, events.Policy{MaxInFlight: 2})
	b.fill(q, 3, nil)
	var works []*events.Work
	for len(works) < 2 {
		works = append(works, b.leaseAny(10, waitTimeout)...)
	}
	b.want("in flight", len(works), 2)
	if more := b.leaseAny(10, 0); len(more) > 0 {
		b.Fatal("the in-flight limit was exceeded")
	}
	b.finish(works[0])
	last := b.leaseAny(10, waitTimeout)
	b.want("after one was done", len(last), 1)
	b.finish(works[1], last[0])
}

func busyQueueDoesNotStarveOthers(b *fixture) {
	busy, quiet := b.queue("busy"), b.queue("quiet")
	b.serve(busy, events.Policy{})
	b.serve(quiet, events.Policy{})
	b.fill(busy, 200, nil)
	held := b.leaseAny(10, waitTimeout)
	b.fill(quiet, 1, nil)
	next := b.leaseAny(1, waitTimeout)
	b.want("next queue", next[0].Queue, quiet)
	b.finish(slices.Concat(held, next)...)
	b.commit(&eventspb.Txn{Purges: []*eventspb.Purge{{Queue: busy}}})
}

func waitingNodeIsWoken(b *fixture) {
	q := b.queue("q")
	b.serve(q, events.Policy{})
	got := make(chan []*events.Work, 1)
	go func() {
		works, _ := b.Lease(b.ctx, &eventspb.LeaseRequest{Max: 1, WaitMs: events.MaxWait.Milliseconds()})
		got <- works
	}()
	b.fill(q, 1, nil)
	select {
	case works := <-got:
		b.want("messages", len(works), 1)
		b.finish(works...)
	case <-time.After(waitTimeout):
		b.Fatal("the waiting node was not woken")
	}
}

func cancelRevokesTask(b *fixture) {
	q := b.queue("q")
	b.serve(q, events.Policy{})
	b.fill(q, 1, nil)
	works := b.leaseAny(1, waitTimeout)
	found, err := b.Cancel(b.ctx, q, q+"#0")
	if err != nil {
		b.Fatal(err)
	}
	b.want("place", found.GetState(), eventspb.State_STATE_LEASED)
	void := works[0].Tasks[0].Revoked
	select {
	case <-void.Done():
	case <-time.After(waitTimeout):
		b.Fatal("the task was not revoked")
	}
	if cause := context.Cause(void); !errors.Is(cause, events.ErrCancelled) {
		b.Errorf("the task was revoked with %v, want ErrCancelled", cause)
	}
	b.finish(works...)
}
