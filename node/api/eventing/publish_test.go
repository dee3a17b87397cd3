package eventing

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/cloudevent"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/node/api/rest"
)

func TestCloudEventsKeepEveryAttribute(t *testing.T) {
	t.Parallel()
	sent := cloudevent.Event{
		ID: "urn:a/b", Source: "/sensor", Type: "reading", Subject: "hall", Time: time.Unix(1e9, 1),
		DataSchema: "https://example.com/reading", DataContentType: "text/plain", Data: []byte("39"),
		Extensions: map[string]string{"partitionkey": "k", "traceparent": "00-t", "depth": "99", "caller": "ann", "unit": "C"},
	}
	e := fromCloudEvent(&rest.Request{}, sent)
	if e.Attributes[events.AttrDepth] != "" || e.Attributes[events.AttrCaller] != "" {
		t.Errorf("the sender set internal attributes: %v", e.Attributes)
	}
	m := format.MessageOf(&eventspb.Delivery{Message: &eventspb.Message{Id: e.ID, Key: e.Key, Attributes: e.Attributes}})
	m.Source, m.ContentType, m.Body = e.Attributes[events.AttrSource], e.ContentType, e.Body
	if diff := cmp.Diff(sent, format.CloudEvent(m)); diff != "" {
		t.Error(diff)
	}
}
