package cloudevent_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/covey-dev/covey/events/cloudevent"
)

func example() cloudevent.Event {
	return cloudevent.Event{
		ID: "42", Source: "/apps/shop/queues/orders", Type: "order.paid", Subject: "Käse 50% \"gut\"",
		Time:            time.Date(2026, 12, 18, 9, 30, 0, 5000, time.UTC),
		DataContentType: "application/json", Data: []byte(`{"total":"<12>"}`),
		Extensions: map[string]string{"partitionkey": "a b"},
	}
}

func ExampleEvent_Binary() {
	header, body, err := example().Binary()
	fmt.Println(header.Get("ce-subject"), header.Get("Content-Type"), string(body), err)
	// Output: K%C3%A4se%2050%25%20%22gut%22 application/json {"total":"<12>"} <nil>
}

func ExampleEvent_Structured() {
	body, err := example().Structured()
	fmt.Println(string(body), err)
	// Output: {"specversion":"1.0","id":"42","source":"/apps/shop/queues/orders","type":"order.paid","subject":"Käse 50% \"gut\"","time":"2026-12-18T09:30:00.000005Z","partitionkey":"a b","datacontenttype":"application/json","data":{"total":"<12>"}} <nil>
}

func headers(pairs ...string) http.Header {
	h := http.Header{}
	for i := 0; i < len(pairs); i += 2 {
		h.Add(pairs[i], pairs[i+1])
	}
	return h
}

func TestEveryModeRoundTrips(t *testing.T) {
	t.Parallel()
	bare := cloudevent.Event{ID: "1", Source: "a", Type: "b"}
	text := cloudevent.Event{ID: "1", Source: "a", Type: "b", DataContentType: "text/plain", Data: []byte("grün\n")}
	binary := cloudevent.Event{ID: "1", Source: "a", Type: "b", DataContentType: "image/png", Data: []byte{0xff, 0}}
	broken := cloudevent.Event{ID: "1", Source: "a", Type: "b", DataContentType: "application/json", Data: []byte("{")}
	all := []cloudevent.Event{example(), bare, text, binary, broken}
	for _, e := range all {
		header, body, err := e.Binary()
		if err != nil {
			t.Fatal(err)
		}
		got, err := cloudevent.Parse(header, body)
		if diff := cmp.Diff([]cloudevent.Event{e}, got, cmpopts.EquateEmpty()); diff != "" || err != nil {
			t.Errorf("binary: %v\n%s", err, diff)
		}
		body, err = e.Structured()
		if err != nil {
			t.Fatal(err)
		}
		got, err = cloudevent.Parse(headers("Content-Type", cloudevent.StructuredType), body)
		if diff := cmp.Diff([]cloudevent.Event{e}, got); diff != "" || err != nil {
			t.Errorf("structured: %v\n%s", err, diff)
		}
	}
	body, err := cloudevent.Batch(all)
	if err != nil {
		t.Fatal(err)
	}
	got, err := cloudevent.Parse(headers("Content-Type", cloudevent.BatchType), body)
	if diff := cmp.Diff(all, got); diff != "" || err != nil {
		t.Errorf("batch: %v\n%s", err, diff)
	}
}

func TestOlderQuotedHeadersAreRead(t *testing.T) {
	t.Parallel()
	got, err := cloudevent.Parse(headers("ce-specversion", "1.0", "ce-id", `"a \"b\""`, "ce-source", "100%", "ce-type", "%2541"), nil)
	// The stray percent sign is kept, which makes the source an invalid URI reference.
	if err == nil || !strings.Contains(err.Error(), "source") {
		t.Errorf("got %v, %v", got, err)
	}
	got, err = cloudevent.Parse(headers("ce-specversion", "1.0", "ce-id", `"a \"b\""`, "ce-source", "/x", "ce-type", "%2541"), nil)
	if err != nil || got[0].ID != `a "b"` || got[0].Type != "%41" {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestParseErrors(t *testing.T) {
	t.Parallel()
	structured, batch := headers("Content-Type", "application/CloudEvents+json"), headers("Content-Type", "application/cloudevents-batch+json")
	for _, c := range []struct {
		name, body, want string
		header           http.Header
	}{
		{"other format", "", "only as JSON", headers("Content-Type", "application/cloudevents+avro")},
		{"other batch format", "", "only as JSON", headers("Content-Type", "application/cloudevents-batch+xml")},
		{"version", `{"specversion":"0.3","id":"1","source":"a","type":"b"}`, "only 1.0", structured},
		{"no version", `{"id":"1","source":"a","type":"b"}`, "specversion is missing", structured},
		{"null", `null`, "specversion is missing", structured},
		{"nothing required", `{"specversion":"1.0"}`, "id is missing", structured},
		{"two kinds of data", `{"specversion":"1.0","id":"1","source":"a","type":"b","data":1,"data_base64":"YQ=="}`, "both", structured},
		{"nested attribute", `{"specversion":"1.0","id":"1","source":"a","type":"b","x":{}}`, "attribute x", structured},
		{"upper case", `{"specversion":"1.0","id":"1","source":"a","type":"b","X":1}`, "a-z", structured},
		{"time", `{"specversion":"1.0","id":"1","source":"a","type":"b","time":"now"}`, "attribute time", structured},
		{"second of a batch", `[{"specversion":"1.0","id":"1","source":"a","type":"b"},{"specversion":"1.0"}]`, "event 1", batch},
		{"twice", "", "2 times", headers("ce-specversion", "1.0", "ce-id", "1", "ce-id", "2")},
		{"not UTF-8", "", "UTF-8", headers("ce-specversion", "1.0", "ce-id", "%ff")},
		{"content type in the wrong place", "", "not a CloudEvent attribute", headers("ce-specversion", "1.0", "ce-datacontenttype", "a/b")},
	} {
		_, err := cloudevent.Parse(c.header, []byte(c.body))
		if err == nil || errors.Is(err, cloudevent.ErrNone) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want an error with %q", c.name, err, c.want)
		}
	}
	if _, err := cloudevent.Parse(headers("Content-Type", "application/json"), []byte(`{}`)); !errors.Is(err, cloudevent.ErrNone) {
		t.Errorf("a plain body: got %v, want ErrNone", err)
	}
}

func FuzzParse(f *testing.F) {
	f.Add(cloudevent.StructuredType, "", []byte(`{"specversion":"1.0","id":"1","source":"a","type":"b","n":5,"data":[1]}`))
	f.Add(cloudevent.BatchType, "", []byte(`[{"specversion":"1.0","id":"1","source":"a","type":"b","data_base64":"YQ=="}]`))
	f.Add("text/plain", `"%C3%A4"`, []byte("x"))
	f.Fuzz(func(t *testing.T, contentType, id string, body []byte) {
		events, err := cloudevent.Parse(headers("Content-Type", contentType, "ce-specversion", "1.0", "ce-id", id, "ce-source", "/s", "ce-type", "t"), body)
		if err != nil {
			return
		}
		for _, e := range events {
			// Every accepted event must survive a round trip.
			header, data, err := e.Binary()
			if err != nil {
				t.Fatalf("%+v was read, but: %v", e, err)
			}
			got, err := cloudevent.Parse(header, data)
			if err != nil {
				t.Fatalf("%+v was sent, but: %v", e, err)
			}
			if got[0].ID != e.ID || got[0].Subject != e.Subject || string(got[0].Data) != string(e.Data) {
				t.Errorf("sent %+v, got %+v", e, got[0])
			}
		}
	})
}
