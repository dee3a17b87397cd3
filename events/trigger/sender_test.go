package trigger

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/notify"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/internal/prefetch"
	"github.com/covey-dev/covey/plugins"
)

// platformNames repeats what package asserted declares, so that a name cannot drop out of that unnoticed.
var platformNames = []string{
	"http-method", "http-path", "http-query", "http-host", "http-remote", "http-parameter-id", "http-header-x-forwarded-for",
	"http-header-x-covey-authorizer", "covey-trigger", "covey-job", "covey-route:", "covey-qualifier", "covey-key", "covey-execution",
	"fencing-token", "event-id", "event-ids", "event-key", "event-keys", "event-tombstone", "event-tombstones",
	"scheduled", "nats-subject", "lambda-client-context",
}

// forged starts each value that a sender supplies.
const forged = "forged "

// drawAttributes draws a sender's attributes, each with a value of its own.
func drawAttributes(t *rapid.T, known []string) map[string]string {
	names := rapid.OneOf(rapid.SampledFrom(known), rapid.SampledFrom([]string{"caller", "depth", "tombstone", "partition-key", "http-status"}), rapid.String())
	all := map[string]string{}
	for i, name := range rapid.SliceOfN(names, 1, 12).Draw(t, "names") {
		spellings := []string{name, strings.ToUpper(name), strings.ReplaceAll(name, "-", "_"), strings.ReplaceAll(name, "s", "ſ"), "sender-" + name}
		all[rapid.SampledFrom(spellings).Draw(t, "spelling")] = fmt.Sprint(forged, i)
	}
	return all
}

// recorder is a dispatch.Invoker that keeps its last call.
type recorder struct{ call *plugins.Call }

func (r *recorder) Deliver(_ context.Context, call *plugins.Call, _ string) (*plugins.Result, string, error) {
	r.call = call
	return new(plugins.Result), "n", nil
}

// deliver returns the call that a dispatcher makes for a message.
func deliver(t rapid.TB, rule dispatch.Rule, m *eventspb.Message, fence uint64) *plugins.Call {
	var got recorder
	rule.ResultRetention = 0
	cfg := dispatch.DefaultConfig()
	cfg.Invoker, cfg.Registerer = &got, prometheus.NewRegistry()
	cfg.Rules = func(string) *dispatch.Rule { return &rule }
	// A successful call needs none of the rest.
	cfg.Log, cfg.Store = struct{ events.Log }{}, struct{ events.Store }{}
	cfg.Blobs, cfg.Sender = struct{ dispatch.Blobs }{}, struct{ dispatch.Sender }{}
	cfg.Notify = func(context.Context, string, string, notify.Event) error { return nil }
	cfg.Exists, cfg.Source = new(Bindings).Exists, new(Bindings).Source
	d, err := dispatch.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	task := &events.Task{Delivery: &eventspb.Delivery{Message: m, Lease: &eventspb.Lease{Attempt: 1, Fence: fence}}}
	if verdicts, err := d.Process(context.Background(), &events.Work{Queue: "trigger/shop/t", Tasks: []*events.Task{task}}); got.call == nil {
		t.Fatalf("there was no call: %v, %v", verdicts, err)
	}
	return got.call
}

// stored returns the message that holds a sender's attributes. With typed, they arrive as from AWS's APIs,
// CloudEvents and connectors, and otherwise as from Covey's API.
func stored(k Kind, attributes map[string]string, typed bool) *eventspb.Message {
	if k.Name == "async" || k.Name == "route" {
		call := dispatch.Submission{Call: plugins.NewCall("m", "shop", "pack", "", nil)}
		if k.Name == "route" {
			call.Assert(asserted.Trigger, "t")
			call.Assert(asserted.Method, "PUT")
		}
		call.Supply(attributes)
		return call.Message(time.Now())
	}
	m := &eventspb.Message{Id: "m", Body: []byte("{}"), Attributes: events.ExternalAttributes("token", nil)}
	if k.Name == "bucket" || k.Name == "table" {
		m.ContentType = store.ChangeType
		m.Body, _ = proto.Marshal(&eventspb.Change{Key: "k"})
	}
	if k.asserts != "" {
		m.Attributes[string(k.asserts)] = "true"
	} else if !typed {
		m.Attributes = events.ExternalAttributes("token", attributes)
		return m
	}
	for name, value := range attributes {
		events.SetAttribute(m.Attributes, name, events.Attribute{Type: "String", Value: value})
	}
	return m
}

// split tells a call's attributes apart by their values.
func split(call *plugins.Call) (platform, sender map[string]string) {
	platform, sender = map[string]string{}, map[string]string{}
	for _, a := range call.Attributes {
		if strings.HasPrefix(a.Value, forged) {
			sender[a.Name] = a.Value
		} else {
			platform[a.Name] = a.Value
		}
	}
	return platform, sender
}

func TestASenderCannotSpeakForThePlatform(t *testing.T) {
	t.Parallel()
	bindings := newShop(t).router
	for _, k := range Kinds() {
		t.Run(k.Name, rapid.MakeCheck(func(t *rapid.T) {
			trigger, err := Parse("shop", "t", "pack", input{k.Name: k.Example})
			if err != nil {
				t.Fatal(err)
			}
			if k.Name == "route" { // it stores calls among the asynchronous ones
				trigger = defaultAsync()
			}
			format := rapid.SampledFrom([]string{"raw", "raw", "cloudevents", "lambda"}).Draw(t, "format")
			trigger.Batch = rapid.SampledFrom([]uint32{1, 1, 10}).Draw(t, "batch")
			rule := *bindings.compile(trigger, format).rule
			fence, typed := rapid.Uint64Range(0, 1).Draw(t, "fence"), rapid.Bool().Draw(t, "typed")

			plain := deliver(t, rule, stored(k, nil, typed), fence)
			want, _ := split(plain)
			if want["covey-trigger"] != "t" || k.Name == "route" && want["http-method"] != "PUT" {
				t.Fatalf("a plain event has the attributes %v", want)
			}
			known := slices.Concat(platformNames, slices.Sorted(maps.Keys(want)))
			sent := drawAttributes(t, known)
			call := deliver(t, rule, stored(k, sent, typed), fence)
			platform, arrived := split(call)
			steering := func(c *plugins.Call) [5]any { return [...]any{c.Caller, c.Depth, c.Qualifier, c.Key, c.Execution} }
			if !maps.Equal(platform, want) || steering(call) != steering(plain) {
				t.Errorf("the call is %+v, and without the sender's attributes %+v", call, plain)
			}
			for name := range arrived {
				if slices.ContainsFunc(known, func(own string) bool { return strings.EqualFold(own, name) }) {
					t.Errorf("the sender has set %s", name)
				}
			}
			var event struct{ Tombstone, PartitionKey string }
			if _ = json.Unmarshal(call.Body, &event); event.Tombstone+event.PartitionKey != "" {
				t.Errorf("the sender has set an extension of %s", call.Body)
			}
			if hasAttributes := rule.Payload == nil || format == "raw" && trigger.Batch == 1; !hasAttributes {
				return
			}
			for name, value := range sent {
				renamed := asserted.Reserved(name) || events.Internal(name)
				if len(arrived) != len(sent) || !renamed && arrived[name] != value {
					t.Fatalf("the sender's %v arrived as %v", sent, arrived)
				}
			}
		}))
	}
}

func TestOnlyARouteCanStoreARequest(t *testing.T) {
	t.Parallel()
	m := &eventspb.Message{Id: "m", Attributes: map[string]string{"http-method": "PUT", "covey-trigger": "t", "covey-job": "true"}}
	const name = "sender-http-method"
	for _, job := range []bool{true, false} {
		got := deliver(t, dispatch.Rule{App: "shop", Function: "pack", Job: job, Retry: dispatch.DefaultRetry()}, m, 0).Attributes
		if len(got) != 1 || got.Get(name) != "PUT" {
			t.Errorf("job %v: got %v, want only %s", job, got, name)
		}
	}
}

func TestASendersContentTypeDoesNotMakeAChange(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.trigger("queue", func(t *clusterpb.Trigger) { t.Format = "cloudevents" })
	call := deliver(t, *s.rule("queue/shop/queue"), &eventspb.Message{Id: "m", ContentType: store.ChangeType}, 0)
	if !strings.Contains(string(call.Body), `"covey.event"`) {
		t.Errorf("got %s", call.Body)
	}
}

func (*recorder) Offer(*plugins.Call) (prefetch.Offer, bool) { return prefetch.Offer{}, false }
func (*recorder) Reserve(*plugins.Call) dispatch.Place       { return nil }

func (*recorder) Fetch(_ context.Context, req *plugins.Call) (*plugins.Input, func(), error) {
	return req.Input, func() {}, nil
}
