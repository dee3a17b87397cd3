package connector

import (
	"math"
	"strings"
	"testing"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

func TestDifferentRecordsHaveDifferentIDs(t *testing.T) {
	t.Parallel()
	long, seen := strings.Repeat("t", 249), map[string]bool{}
	for _, id := range []string{
		EventID(long, "a", 1, 0, 0), EventID(long, "b", 1, 0, 0), EventID(long, "a", 2, 0, 0), EventID(long, "a", 1, 1, 0), EventID(long, "a", 1, 0, 1),
		EventID(long, "a", 1, math.MaxInt32, math.MaxInt64), EventID("a,b", "a", 1, 0),
	} {
		if seen[id] || len(id) > 64 || strings.Contains(id, ",") {
			t.Errorf("got %s", id)
		}
		seen[id] = true
	}
}

func TestCloudEventsAreUnwrapped(t *testing.T) {
	t.Parallel()
	const structured = `{"specversion":"1.0","id":"1","source":"/s","type":"t","data":7}`
	for name, c := range map[string]struct {
		binding                    Binding
		contentType, headers, body string
		want                       string // the ID, type and body
	}{
		"Kafka does not decode":   {BindingKafka, "", "ce_specversion=1.0 ce_id=1 ce_source=/s ce_type=%41 type=other", "7", "1 %41 7"},
		"NATS decodes":            {BindingNATS, "", "Ce-Specversion=1.0 ce-id=1 ce-source=/s ce-type=%41 ce-datacontenttype=text/plain", "7", "1 A 7"},
		"an ID with a comma":      {BindingKafka, "", "ce_specversion=1.0 ce_id=1,2 ce_source=/s ce_type=t", "7", "own t 7"},
		"malformed":               {BindingKafka, "", "ce_specversion=1.0 ce_type=t", "7", "own  7"},
		"structured":              {BindingKafka, "application/cloudevents+json; charset=utf-8", "", structured, "1 t 7"},
		"NATS without headers":    {BindingNATS, "", "", structured, "1 t 7"},
		"plain JSON stays intact": {BindingNATS, "application/json", "", structured, "own  " + structured},
	} {
		m := &eventspb.Message{Id: "own", ContentType: c.contentType, Body: []byte(c.body), Attributes: map[string]string{}}
		for header := range strings.FieldsSeq(c.headers) {
			name, value, _ := strings.Cut(header, "=")
			m.Attributes[name] = value
		}
		if Unwrap(m, c.binding); m.GetId()+" "+m.GetAttributes()[events.AttrType]+" "+string(m.GetBody()) != c.want {
			t.Errorf("%s: got %v", name, m)
		}
	}
}
