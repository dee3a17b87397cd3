package broker_test

import (
	"fmt"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// streamCases covers streams and subscriptions.
func streamCases() []testCase {
	return []testCase{
		{"a-stream-is-read-from-anywhere", streamIsRead},
		{"a-reader-waits-for-the-next-record", readerWaits},
		{"each-subscriber-has-its-own-filter", subscribersAreFiltered},
		{"a-subscription-can-be-replayed", subscriptionIsReplayed},
		{"unsubscribe-stops-copying", unsubscribeStopsCopying},
	}
}

// publish appends records to a stream.
func (b *fixture) publish(stream string, texts ...string) []*eventspb.Receipt {
	b.Helper()
	batch := make([]*eventspb.Append, len(texts))
	for i, text := range texts {
		batch[i] = &eventspb.Append{Stream: stream, Message: events.Encode(textMessage(stream+"#"+text, "", text))}
	}
	return b.append(batch...)
}

func (b *fixture) read(req *eventspb.ReadRequest) (found []string, next uint64) {
	b.Helper()
	res, err := b.Read(b.ctx, req)
	if err != nil {
		b.Fatal(err)
	}
	for _, r := range res.GetRecords() {
		found = append(found, string(r.GetMessage().GetBody()))
	}
	return found, res.GetNext()
}

func streamIsRead(b *fixture) {
	s := b.stream("s")
	b.set(s, events.Policy{Retention: time.Hour})
	receipts := b.publish(s, "a", "b", "c")
	found, next := b.read(&eventspb.ReadRequest{Stream: s, Max: 2})
	b.want("first page", found, "[a b]")
	found, next = b.read(&eventspb.ReadRequest{Stream: s, Max: 10, From: next})
	b.want("second page", found, "[c]")
	found, _ = b.read(&eventspb.ReadRequest{Stream: s, Max: 10, From: next})
	b.want("after the end", found, "[]")
	found, _ = b.read(&eventspb.ReadRequest{Stream: s, Max: 10, From: receipts[1].GetSeq()})
	b.want("from a position", found, "[b c]")
	found, _ = b.read(&eventspb.ReadRequest{Stream: s, Max: 10, SinceUnixMs: time.Now().Add(-time.Hour).UnixMilli()})
	b.want("from a time", found, "[a b c]")
	found, _ = b.read(&eventspb.ReadRequest{Stream: s, Max: 10, SinceUnixMs: time.Now().Add(time.Hour).UnixMilli()})
	b.want("from a future time", found, "[]")
}

func readerWaits(b *fixture) {
	s := b.stream("s")
	b.set(s, events.Policy{Retention: time.Hour})
	got := make(chan string, 1)
	go func() {
		res, err := b.Read(b.ctx, &eventspb.ReadRequest{Stream: s, Max: 1, WaitMs: events.MaxWait.Milliseconds()})
		if err != nil || len(res.GetRecords()) == 0 {
			got <- fmt.Sprint("nothing: ", err)
			return
		}
		got <- string(res.GetRecords()[0].GetMessage().GetBody())
	}()
	b.publish(s, "news")
	select {
	case text := <-got:
		b.want("record", text, "news")
	case <-time.After(waitTimeout):
		b.Fatal("the reader was not woken")
	}
}

// subscribe creates a subscription.
func (b *fixture) subscribe(s *eventspb.Subscribe) {
	b.Helper()
	b.commit(&eventspb.Txn{Subscribes: []*eventspb.Subscribe{s}})
}

func subscribersAreFiltered(b *fixture) {
	s, all, some := b.stream("s"), b.queue("all"), b.queue("some")
	b.set(some, events.Policy{Accept: func(m *eventspb.Message) bool { return string(m.GetBody()) > "m" }})
	b.publish(s, "before")
	b.subscribe(&eventspb.Subscribe{Stream: s, Queue: all})
	b.subscribe(&eventspb.Subscribe{Stream: s, Queue: some})
	b.publish(s, "apple", "pear", "kiwi", "quince")
	b.want("all", texts(b.take(all, 4)), "[apple pear kiwi quince]")
	got := b.take(some, 2)
	b.want("some", texts(got), "[pear quince]")
	b.want("id", got[0].GetMessage().GetId(), s+"#pear")
	if more := b.lease(some, 4, 0); len(more) > 0 {
		b.Fatalf("%v should have been filtered out", texts(more))
	}
}

func subscriptionIsReplayed(b *fixture) {
	s, q := b.stream("s"), b.queue("q")
	b.set(s, events.Policy{Retention: time.Hour})
	receipts := b.publish(s, "a", "b", "c")
	b.subscribe(&eventspb.Subscribe{Stream: s, Queue: q, From: &eventspb.Subscribe_Position{Position: receipts[1].GetSeq()}})
	b.want("from a position", texts(b.take(q, 2)), "[b c]")
	b.subscribe(&eventspb.Subscribe{Stream: s, Queue: q, From: &eventspb.Subscribe_Position{Position: 0}}) // changes nothing
	b.publish(s, "d")
	b.want("after subscribing again", texts(b.take(q, 1)), "[d]")
	b.subscribe(&eventspb.Subscribe{Stream: s, Queue: q, From: &eventspb.Subscribe_TimeUnixMs{TimeUnixMs: 1}, Replay: true})
	b.want("replayed", texts(b.take(q, 4)), "[a b c d]")
}

func unsubscribeStopsCopying(b *fixture) {
	s, q, control := b.stream("s"), b.queue("q"), b.queue("control")
	b.subscribe(&eventspb.Subscribe{Stream: s, Queue: q})
	b.subscribe(&eventspb.Subscribe{Stream: s, Queue: control})
	b.publish(s, "a")
	b.take(q, 1)
	b.commit(&eventspb.Txn{Unsubscribes: []*eventspb.Unsubscribe{{Stream: s, Queue: q}}})
	b.publish(s, "b")
	b.take(control, 2) // by now the other queue would have it too
	if more := b.lease(q, 1, 0); len(more) > 0 {
		b.Fatalf("%v arrived after unsubscribing", texts(more))
	}
}
