package trigger

import (
	"context"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/eventstest"
	"github.com/covey-dev/covey/test/testenv"
)

// cluster is a broker plus a control state with the function shop/f.
type cluster struct {
	t      *testing.T
	store  *statetest.Cluster
	broker eventstest.Broker
	Syncer
}

func newCluster(t *testing.T) *cluster {
	t.Helper()
	keep := func(string) events.Policy { return events.Policy{Retention: time.Hour} }
	c := &cluster{t: t, store: statetest.New(t), broker: eventstest.New(t, keep)}
	c.Syncer = Syncer{Broker: c.broker, View: c.store.View, Fresh: func(context.Context) (*state.View, error) { return c.store.View(), nil }}
	c.store.Deploy("shop", "f", nil)
	return c
}

func (c *cluster) source(kind state.SourceKind, name string) {
	c.t.Helper()
	c.store.Source(SourceWithDefaults(&clusterpb.Source{Kind: string(kind), App: "shop", Name: name}))
}

func (c *cluster) trigger(name string, kind state.SourceKind, source string) *clusterpb.Trigger {
	c.t.Helper()
	c.store.Trigger(&clusterpb.Trigger{App: "shop", Name: name, Function: "f", From: statetest.On(kind, source)})
	return c.store.View().Trigger("shop", name)
}

func (c *cluster) stored(name string) string { return eventstest.Stored(c.store.View(), name) }

func (c *cluster) sync() {
	c.t.Helper()
	if err := c.Sync(c.t.Context()); err != nil {
		c.t.Fatal(err)
	}
}

// subscriptions returns the broker's subscriptions as "STREAM QUEUE".
func (c *cluster) subscriptions() []string {
	c.t.Helper()
	found, err := c.broker.Inspect(c.t.Context(), "")
	if err != nil {
		c.t.Fatal(err)
	}
	var all []string
	for _, s := range found.GetStreams() {
		for _, cursor := range s.GetCursors() {
			all = append(all, events.Plain(s.GetStream())+" "+events.Plain(cursor.GetQueue()))
		}
	}
	slices.Sort(all)
	return all
}

func TestSubscriptionsFollowTriggers(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.source(state.TopicSource, "sales")
	c.source(state.StreamSource, "clicks")
	c.source(state.QueueSource, "orders")
	c.trigger("a", state.TopicSource, "sales")
	c.trigger("b", state.TopicSource, "sales")
	c.trigger("q", state.QueueSource, "orders") // needs no subscription
	for range 2 {
		c.sync()
		if got := c.subscriptions(); !slices.Equal(got, []string{"topic/shop/sales trigger/shop/a", "topic/shop/sales trigger/shop/b"}) {
			t.Fatalf("subscriptions are %q", got)
		}
	}
	c.trigger("a", state.StreamSource, "clicks")
	c.store.Do(state.Delete(&clusterpb.Trigger{App: "shop", Name: "b"}))
	c.sync()
	if got := c.subscriptions(); !slices.Equal(got, []string{"stream/shop/clicks trigger/shop/a"}) {
		t.Fatalf("after a move and a deletion they are %q", got)
	}
}

func TestALateSubscriptionBeginsWithItsTrigger(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.source(state.TopicSource, "sales")
	publish := func(id string, at int64) {
		t.Helper()
		if _, err := c.broker.Append(t.Context(), &eventspb.Append{Stream: c.stored("topic/shop/sales"), Message: events.Encode(&eventspb.Message{Id: id, TimeUnixMs: at})}); err != nil {
			t.Fatal(err)
		}
	}
	publish("before", time.Now().Add(-time.Hour).UnixMilli())
	accepted := time.Now().UnixMilli()
	testenv.Until(t, "the next millisecond", func() bool { return time.Now().UnixMilli() > accepted })
	bound := c.trigger("a", state.TopicSource, "sales").GetBoundUnixMs()
	publish("after", bound+1) // before the subscription exists
	c.sync()
	deadline := time.Now().Add(time.Minute)
	for {
		page, err := c.broker.Browse(t.Context(), &eventspb.BrowseRequest{Queue: c.stored("trigger/shop/a"), Max: 10})
		if err != nil {
			t.Fatal(err)
		}
		if len(page.GetMessages()) == 1 && page.GetMessages()[0].GetMessage().GetId() == "after" {
			return
		}
		if len(page.GetMessages()) > 0 || time.Now().After(deadline) {
			t.Fatalf("the trigger has %v", page.GetMessages())
		}
		select {
		case <-t.Context().Done():
		case <-time.After(10 * time.Millisecond):
		}
	}
}

func TestDeletedResourcesLoseTheirEvents(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.source(state.QueueSource, "orders")
	for _, a := range []*eventspb.Append{
		{Queue: c.stored("queue/shop/orders")}, {Queue: "queue/shop/gone#1"}, {Queue: "trigger/shop/gone#1"}, {Queue: "async/shop/f"}, {Stream: "topic/shop/gone#1"},
	} {
		a.Message = events.Encode(&eventspb.Message{Id: a.GetQueue() + a.GetStream()})
		if _, err := c.broker.Append(t.Context(), a); err != nil {
			t.Fatal(err)
		}
	}
	c.sync()
	left, err := c.broker.Inspect(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, q := range left.GetQueues() {
		names = append(names, events.Plain(q.GetQueue()))
	}
	slices.Sort(names)
	if !slices.Equal(names, []string{"async/shop/f", "queue/shop/orders"}) || len(left.GetStreams()) != 0 {
		t.Errorf("remaining: %q and %v", names, left.GetStreams())
	}
}

func TestRecreatedSourceKeepsItsNewEvents(t *testing.T) {
	t.Parallel()
	for _, to := range []*eventspb.Append{{Queue: "queue/shop/orders"}, {Stream: "topic/shop/sales"}} {
		c := newCluster(t)
		add := func(id string) {
			a := &eventspb.Append{Queue: to.GetQueue(), Stream: to.GetStream(), Message: events.Encode(&eventspb.Message{Id: id})}
			if _, err := c.broker.Append(t.Context(), a); err != nil {
				t.Fatal(err)
			}
		}
		add("old")
		gone := c.store.View()
		c.Fresh = func(context.Context) (*state.View, error) {
			add("new") // right after the Syncer has seen the source as deleted
			return gone, nil
		}
		if err := c.Sync(t.Context()); err == nil {
			t.Errorf("%s%s was dropped with an event that the Syncer had not seen", to.GetQueue(), to.GetStream())
		}
	}
}

func TestOnlyANewSourceChangesSubscriptions(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	moveTo := func(kind state.SourceKind, name string) *eventspb.Txn {
		before := c.store.View()
		c.source(kind, name)
		moved := c.trigger("a", kind, name)
		return changeTxn(before, c.store.View(), moved)
	}
	if txn := moveTo("queue", "x"); txn != nil {
		t.Errorf("a queue: %v", txn)
	}
	moveTo("topic", "x")
	if txn := moveTo("topic", "x"); txn != nil {
		t.Errorf("the same source: %v", txn)
	}
	txn := moveTo("bus", "y")
	want := &eventspb.Txn{
		Unsubscribes: []*eventspb.Unsubscribe{{Stream: c.stored("topic/shop/x"), Queue: c.stored("trigger/shop/a")}},
		Subscribes:   []*eventspb.Subscribe{{Stream: c.stored("bus/shop/y"), Queue: c.stored("trigger/shop/a"), From: &eventspb.Subscribe_Now{Now: true}}},
	}
	if !proto.Equal(txn, want) {
		t.Errorf("a new source: %v", txn)
	}
}
