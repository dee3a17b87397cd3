package broker_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// storeCases covers items and transactions.
func storeCases() []testCase {
	return []testCase{
		{"items-are-written-read-and-listed", itemsAreKept},
		{"failed-condition-aborts-transaction", failedConditionAborts},
		{"scheduled-run-fires-once", runFiresOnce},
		{"write-emits-change", writeEmitsChange},
		{"cause-is-recorded", causeIsRecorded},
		{"item-expiry-emits-change", itemExpires},
		{"settlement-and-result-are-atomic", settlementWithResult},
		{"invalid-transaction-is-refused", invalidTxnIsRefused},
		{"invalid-transaction-is-isolated", invalidTxnIsIsolated},
	}
}

func itemsAreKept(b *fixture) {
	s := b.keyspace("s")
	out := b.commit(&eventspb.Txn{Puts: []*eventspb.Put{
		{Keyspace: s, Key: "a/1", Value: []byte("one")}, {Keyspace: s, Key: "a/2", Value: []byte("two")}, {Keyspace: s, Key: "b", Value: []byte("three")},
	}})
	item, err := b.Get(b.ctx, s, "a/1")
	if err != nil {
		b.Fatal(err)
	}
	b.want("value", string(item.GetValue()), "one")
	b.want("revision", item.GetRevision(), out.GetRevision())
	res, err := b.Range(b.ctx, &eventspb.RangeRequest{Keyspace: s, Prefix: "a/", After: "a/1", Max: 10})
	if err != nil {
		b.Fatal(err)
	}
	b.want("items", len(res.GetItems()), 1)
	b.want("key", res.GetItems()[0].GetKey(), "a/2")
	b.commit(&eventspb.Txn{Deletes: []*eventspb.Delete{{Keyspace: s, Key: "a/1"}}})
	if item, err := b.Get(b.ctx, s, "a/1"); err != nil || item != nil {
		b.Fatalf("deleted item is %v, %v", item, err)
	}
}

func failedConditionAborts(b *fixture) {
	s, q := b.keyspace("s"), b.queue("q")
	create := &eventspb.Txn{
		Conditions: []*eventspb.Condition{{Keyspace: s, Key: "k", Test: &eventspb.Condition_Revision{}}},
		Puts:       []*eventspb.Put{{Keyspace: s, Key: "k", Value: []byte("v")}},
		Appends:    []*eventspb.Append{{Queue: q, Message: events.Encode(textMessage(q, "", "made"))}},
	}
	b.commit(create)
	_, err := b.Commit(b.ctx, create)
	refused, ok := errors.AsType[*events.ConditionError](err)
	if !ok {
		b.Fatalf("create again: %v, want a ConditionError", err)
	}
	b.want("conflicting item", string(refused.Item.GetValue()), "v")
	b.want("messages", b.info(q).GetReady(), 1)
}

func runFiresOnce(b *fixture) {
	s, q := b.keyspace("runs"), b.queue("q")
	fire := func(run string) error {
		_, err := b.Commit(b.ctx, &eventspb.Txn{
			Conditions: []*eventspb.Condition{{Keyspace: s, Key: "nightly", Test: &eventspb.Condition_Below{Below: []byte(run)}}},
			Puts:       []*eventspb.Put{{Keyspace: s, Key: "nightly", Value: []byte(run)}},
			Appends:    []*eventspb.Append{{Queue: q, Message: events.Encode(textMessage(q+run, "", run))}},
		})
		return err
	}
	for _, c := range []struct {
		run   string
		fires bool
	}{{"2026-01-01", true}, {"2026-01-01", false}, {"2025-12-31", false}, {"2026-01-02", true}} {
		err := fire(c.run)
		if _, refused := errors.AsType[*events.ConditionError](err); refused == c.fires || err != nil && !refused {
			b.Errorf("run %s: %v, want it to fire: %v", c.run, err, c.fires)
		}
	}
	b.want("firings", texts(b.take(q, 2)), "[2026-01-01 2026-01-02]")
}

// changes waits for n change records in a stream and returns them.
func (b *fixture) changes(stream string, n int) []*eventspb.Change {
	b.Helper()
	var all []*eventspb.Change
	next := uint64(0)
	b.eventually(func() string {
		res, err := b.Read(b.ctx, &eventspb.ReadRequest{Stream: stream, From: next, Max: 100, WaitMs: 1000})
		if err != nil {
			return err.Error()
		}
		next = res.GetNext()
		for _, r := range res.GetRecords() {
			c := &eventspb.Change{}
			if err := proto.Unmarshal(r.GetMessage().GetBody(), c); err != nil {
				b.Fatal(err)
			}
			all = append(all, c)
		}
		if len(all) < n {
			return fmt.Sprintf("stream has %d changes, want %d", len(all), n)
		}
		return ""
	})
	return all
}

func writeEmitsChange(b *fixture) {
	s, told := b.keyspace("s"), b.stream("told")
	b.set(told, events.Policy{Retention: time.Hour})
	for _, value := range []string{"old", "new"} {
		b.commit(&eventspb.Txn{Puts: []*eventspb.Put{{Keyspace: s, Key: "k", Value: []byte(value), Emit: told}}})
	}
	b.commit(&eventspb.Txn{Deletes: []*eventspb.Delete{{Keyspace: s, Key: "k", Emit: told}}})
	changes := b.changes(told, 3)
	b.want("first old item", changes[0].GetOld(), (*eventspb.Item)(nil))
	b.want("second", string(changes[1].GetOld().GetValue())+" "+string(changes[1].GetNew().GetValue()), "old new")
	b.want("last new item", changes[2].GetNew(), (*eventspb.Item)(nil))
}

// causeIsRecorded writes with and without a cause in the context.
func causeIsRecorded(b *fixture) {
	s, told := b.keyspace("s"), b.stream("told")
	b.set(told, events.Policy{Retention: time.Hour})
	caused := events.WithCause(b.ctx, map[string]string{events.AttrDepth: "3", events.AttrTrace: "t"})
	own := textMessage("own", "", "")
	own.Attributes = map[string]string{events.AttrDepth: "1"}
	for i, step := range []struct {
		ctx context.Context
		txn *eventspb.Txn
	}{
		{caused, &eventspb.Txn{Puts: []*eventspb.Put{{Keyspace: s, Key: "k", Emit: told}}}},
		{caused, &eventspb.Txn{Deletes: []*eventspb.Delete{{Keyspace: s, Key: "k", Emit: told}}}},
		{caused, &eventspb.Txn{Appends: []*eventspb.Append{{Stream: told, Message: events.Encode(own)}}}},
		{b.ctx, &eventspb.Txn{Puts: []*eventspb.Put{{Keyspace: s, Key: "k", Emit: told}}}},
	} {
		if _, err := b.Commit(step.ctx, step.txn); err != nil {
			b.Fatalf("step %d: %v", i, err)
		}
	}
	res, err := b.Read(b.ctx, &eventspb.ReadRequest{Stream: told, Max: 10})
	if err != nil {
		b.Fatal(err)
	}
	var got []string
	for _, r := range res.GetRecords() {
		got = append(got, r.GetMessage().GetAttributes()[events.AttrDepth]+r.GetMessage().GetAttributes()[events.AttrTrace])
	}
	b.want("depths and traces", fmt.Sprintf("%q", got), `["3t" "3t" "1t" ""]`)
}

func itemExpires(b *fixture) {
	s, told := b.keyspace("s"), b.stream("told")
	b.set(told, events.Policy{Retention: time.Hour})
	b.commit(&eventspb.Txn{Puts: []*eventspb.Put{{
		Keyspace: s, Key: "k", Value: []byte("v"), Emit: told, TtlMs: 200,
	}}})
	changes := b.changes(told, 2)
	b.want("expired", changes[1].GetExpired(), true)
	b.want("its last value", string(changes[1].GetOld().GetValue()), "v")
	if item, err := b.Get(b.ctx, s, "k"); err != nil || item != nil {
		b.Fatalf("expired item is %v, %v", item, err)
	}
}

func settlementWithResult(b *fixture) {
	s, q, next := b.keyspace("results"), b.queue("q"), b.queue("next")
	b.fill(q, 1, nil)
	task := b.take(q, 1)[0]
	done := &eventspb.Txn{
		Settles: []*eventspb.Settle{{Lease: task.GetLease(), Verdict: eventspb.Verdict_VERDICT_DONE}},
		Puts:    []*eventspb.Put{{Keyspace: s, Key: task.GetMessage().GetId(), Value: []byte("42")}},
		Appends: []*eventspb.Append{{Queue: next, Message: events.Encode(textMessage(next, "", "done"))}},
	}
	b.commit(done)
	if _, err := b.Commit(b.ctx, done); !errors.Is(err, events.ErrLeaseLost) {
		b.Fatalf("settle again: %v, want ErrLeaseLost", err)
	}
	b.want("follow-up messages", len(b.take(next, 1))+len(b.lease(next, 1, 0)), 1)
}

func invalidTxnIsRefused(b *fixture) {
	for name, txn := range map[string]*eventspb.Txn{
		"an append without a target": {Appends: []*eventspb.Append{{Message: events.Encode(textMessage("m", "", ""))}}},
		"a leader-only operation":    {Feeds: []*eventspb.Feed{{Stream: "s", Queue: "q"}}},
		"a settlement without a verdict": {Settles: []*eventspb.Settle{{
			Lease: &eventspb.Lease{Queue: b.queue("q"), Seq: 1, Attempt: 1},
		}}},
	} {
		if _, err := b.Commit(b.ctx, txn); !errors.Is(err, events.ErrInvalid) {
			b.Errorf("%s: %v, want ErrInvalid", name, err)
		}
	}
}

// invalidTxnIsIsolated sends unencodable and valid transactions concurrently.
func invalidTxnIsIsolated(b *fixture) {
	q := b.queue("q")
	var sending sync.WaitGroup
	for i := range 64 {
		sending.Go(func() {
			m := textMessage(fmt.Sprint(q, i), "", "")
			a := &eventspb.Append{Queue: q, Message: events.Encode(m)}
			if i%2 == 0 {
				a.Dedup = "\xff"
			}
			if _, err := b.Append(b.ctx, a); errors.Is(err, events.ErrInvalid) != (i%2 == 0) || i%2 == 1 && err != nil {
				b.Errorf("message %d with the dedup %q: %v", i, a.GetDedup(), err)
			}
		})
	}
	sending.Wait()
	b.want("messages", b.info(q).GetReady(), 32)
}
