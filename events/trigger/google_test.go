package trigger

import (
	"cmp"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/asserted"
)

const (
	secondGeneration = "functions-framework --target=f"
	firstGeneration  = secondGeneration + " --signature-type event"
)

// newWebShop returns a shop whose function is a web app, and its trigger.
func newWebShop(t *testing.T, command string, in input) (*shop, *clusterpb.Trigger) {
	t.Helper()
	s := newShop(t)
	s.store.Deploy("shop", "web", &clusterpb.VersionConfig{Runtime: "http", Command: command})
	parsed, err := Parse("shop", "t", "web", in)
	if err != nil {
		t.Fatal(err)
	}
	s.store.Trigger(parsed)
	return s, parsed
}

func (s *shop) payload(batch ...*eventspb.Delivery) (*dispatch.Payload, error) {
	const queue = "trigger/shop/t"
	return s.rule(queue).Payload(queue, batch)
}

func TestGooglesFrameworkGetsBinaryEvents(t *testing.T) {
	t.Parallel()
	item := []byte(`{"age":7}`)
	for _, c := range []struct {
		name, command, kind string
		m                   *eventspb.Message
		header, value, body string
	}{
		{"a whole second", "", "topic", &eventspb.Message{Id: "m", TimeUnixMs: 1000}, "ce-time", "1970-01-01T00:00:01.000Z", `"message_id":"m"`},
		{"an odd name", "", "bucket", put(t, "50% Köln\n ", object(t)), "ce-subject", "objects/50% K%C3%B6ln%0A%20", `"name":"50% Köln\n "`},
		{"a subcollection", "", "table", put(t, "ann/orders/7", item), "ce-document", "table/ann/orders/7", "\x03age\x12\x02\x10\x07"},
		{"another slash", "", "table", put(t, "user/ann", []byte{0xff}), "ce-document", "table/user%2Fann", "\x05value\x12\x04\x92\x01\x01\xff"},
		{"the first generation", firstGeneration, "table", put(t, "ann", item), "ce-subject", "documents/table/ann", `{"age":{"integerValue":"7"}}`},
	} {
		s, _ := newWebShop(t, cmp.Or(c.command, secondGeneration), input{c.kind: c.kind})
		got, err := s.payload(&eventspb.Delivery{Message: c.m})
		if err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		if value := got.Asserted[asserted.Name(asserted.HeaderPrefix+c.header)]; value != c.value || !strings.Contains(string(got.Body), c.body) {
			t.Errorf("%s: got %q and %q, want %q and %q", c.name, value, got.Body, c.value, c.body)
		}
	}
}

func TestWhatGooglesLibrariesCannotDecodeIsNotSent(t *testing.T) {
	t.Parallel()
	s, _ := newWebShop(t, secondGeneration, input{"table": "table"})
	deep := put(t, "k", []byte(strings.Repeat(`{"a":`, 33)+"1"+strings.Repeat("}", 33)))
	if _, err := s.payload(&eventspb.Delivery{Message: deep}); err == nil || !strings.Contains(err.Error(), "32 levels") {
		t.Errorf("a deep item: got %v", err)
	}
	one := &eventspb.Delivery{Message: put(t, "k", []byte("1"))}
	if _, err := s.payload(one, one); err == nil {
		t.Error("a batch was encoded")
	}
}

func TestFormatAndRefusalsFollowTheFramework(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		command         string
		in              input
		format, refusal string
	}{
		{"node server.js", input{"topic": "topic"}, "raw", ""},
		{firstGeneration, input{"topic": "topic"}, "google", ""},
		{firstGeneration, input{"topic": "topic", "batch": "5"}, "raw", "would get empty ones"},
		{firstGeneration, input{"schedule": "@daily"}, "raw", "would get empty ones"},
		{secondGeneration, input{"topic": "topic", "format": "raw"}, "raw", ""},
		{secondGeneration, input{"topic": "topic", "batch": "5"}, "raw", "as they are"},
		{secondGeneration, input{"bucket": "bucket"}, "google", "both new and deleted"},
		{secondGeneration, input{"bucket": "bucket", "changes": "created"}, "google", ""},
	} {
		s, parsed := newWebShop(t, c.command, c.in)
		format, refusal := Format(s.store.View(), parsed), ""
		if err := CheckNew(s.store.View(), parsed); err != nil {
			refusal = err.Error()
		}
		if format != c.format || !strings.Contains(refusal, c.refusal) || (refusal == "") != (c.refusal == "") {
			t.Errorf("%s with %v: got %s and %q, want %s and %q", c.command, c.in, format, refusal, c.format, c.refusal)
		}
	}
}
