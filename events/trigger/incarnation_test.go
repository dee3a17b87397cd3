package trigger

import (
	"errors"
	"maps"
	"testing"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// write adds an event and an item to the data with that name, and returns the event's number.
func (c *cluster) write(name, id string) (uint64, error) {
	a := &eventspb.Append{Stream: name, Message: events.Encode(&eventspb.Message{Id: id})}
	if kind, _, _, _ := events.Split(name); kind == events.KindQueue || kind == events.KindTrigger {
		a = &eventspb.Append{Queue: name, Message: a.GetMessage()}
	}
	out, err := c.broker.Commit(c.t.Context(), &eventspb.Txn{Appends: []*eventspb.Append{a}, Puts: []*eventspb.Put{{Keyspace: name, Key: id}}})
	if err != nil {
		return 0, err
	}
	return out.GetReceipts()[0].GetSeq(), nil
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) commit(txns []*eventspb.Txn) {
	c.t.Helper()
	for _, txn := range txns {
		_, err := c.broker.Commit(c.t.Context(), txn)
		c.must(err)
	}
}

// createAndFill creates a source and its trigger, and writes to both. It returns the number of each event, by name.
func (c *cluster) createAndFill(kind state.SourceKind, id string) map[string]uint64 {
	c.t.Helper()
	before := c.store.View()
	c.source(kind, "x")
	t := c.trigger("t", kind, "x")
	view := c.store.View()
	written := map[string]uint64{}
	for _, name := range []string{events.SourceName(view.Sources("shop", kind)[0]), events.TriggerQueue(t)} {
		seq, err := c.write(name, id)
		c.must(err)
		written[name] = seq
	}
	c.commit(Follow(before, view, "shop"))
	return written
}

func TestSecondHalfOfADeletionSparesTheSuccessor(t *testing.T) {
	t.Parallel()
	for _, kind := range state.SourceKinds() {
		for _, half := range []string{"late", "lost"} {
			t.Run(string(kind)+" "+half, func(t *testing.T) {
				t.Parallel()
				c := newCluster(t)
				old := c.createAndFill(kind, "old")
				before := c.store.View()
				deletion := state.DeleteStored(before.Sources("shop", kind)[0])
				deletion.GetDelete().WithTriggers = true
				c.store.Do(deletion)
				secondHalf := Follow(before, c.store.View(), "shop")

				successors := c.createAndFill(kind, "new")
				want, err := c.broker.Sizes(t.Context(), "shop")
				c.must(err)
				bindings := NewBindings(c.store.View)
				for name := range old {
					delete(want, name)
					if !bindings.Policy(name).Unknown || bindings.Rule(name) != nil {
						t.Errorf("the successor's trigger would get the events of %s", name)
					}
				}
				for name, seq := range successors {
					if item, err := c.broker.Get(t.Context(), name, "old"); item != nil || err != nil || seq == 1 {
						t.Errorf("%s begins at %d, with the item %v: %v", name, seq, item, err)
					}
				}

				if half == "lost" {
					c.sync()
				} else {
					c.commit(secondHalf)
				}
				if got, err := c.broker.Sizes(t.Context(), "shop"); err != nil || len(got) != 2 || !maps.Equal(got, want) {
					t.Errorf("the store has %v, want %v: %v", got, want, err)
				}
				if got := c.subscriptions(); kind != state.QueueSource && len(got) != 1 {
					t.Errorf("the subscriptions are %q", got)
				}
				for name := range old {
					if _, err := c.write(name, "late"); events.Incarnation(name) != 0 && !errors.Is(err, events.ErrDeleted) {
						t.Errorf("a late write to %s returned %v", name, err)
					}
				}
			})
		}
	}
}
