package trigger

import (
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

func sale() *eventspb.Message {
	m := &eventspb.Message{Id: "m1", Body: []byte(`{"total":120}`), Attributes: map[string]string{events.AttrCaller: "ann"}}
	events.SetAttribute(m.Attributes, "size", events.Attribute{Type: "String", Value: "7"})
	events.SetAttribute(m.Attributes, "price", events.Attribute{Type: "Number", Value: "120"})
	events.SetAttribute(m.Attributes, "colors", events.Attribute{Type: "String.Array", Value: `["red", "blue"]`})
	return m
}

func TestATopicTriggerSelectsByAttributes(t *testing.T) {
	t.Parallel()
	for attributes, want := range map[string]bool{
		`{"size":["7"]}`: true, `{"size":[7]}`: false, `{"price":[{"numeric":[">",100]}],"colors":["blue"]}`: true,
		`{"colors":["green"]}`: false, `{"caller":["ann"]}`: false, `{"other":[{"exists":false}]}`: true,
	} {
		s := newShop(t)
		s.trigger(state.TopicSource, func(t *clusterpb.Trigger) { t.Attributes = attributes })
		if got := s.policy("trigger/shop/t").Accept(sale()); got != want {
			t.Errorf("%s: accepted = %v", attributes, got)
		}
	}
}

func TestAnEnvelopeIsSNSsNotification(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.trigger(state.TopicSource, func(t *clusterpb.Trigger) { t.Envelope = true })
	payload, err := s.rule("trigger/shop/t").Payload("", []*eventspb.Delivery{{Message: sale()}})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`"Message":"{\"total\":120}"`, `"Type":"Notification"`, `"price":{"Type":"Number","Value":"120"}`, `:000000000000:topic"`} {
		if !strings.Contains(string(payload.Body), want) {
			t.Errorf("want %s in %s", want, payload.Body)
		}
	}
}
