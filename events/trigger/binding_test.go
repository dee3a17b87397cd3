package trigger

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/eventstest"
	"github.com/covey-dev/covey/events/store"
)

// shop is a control state with the app "shop", the function "pack" and one source named
// after each kind.
type shop struct {
	t      *testing.T
	store  *statetest.Cluster
	router *Bindings
}

func newShop(t *testing.T) *shop {
	t.Helper()
	s := &shop{t: t, store: statetest.New(t)}
	s.router = NewBindings(s.store.View)
	s.store.Node("n")
	s.store.Deploy("shop", "pack", nil)
	for _, kind := range state.SourceKinds() {
		s.store.Source(SourceWithDefaults(&clusterpb.Source{Kind: string(kind), App: "shop", Name: string(kind)}))
	}
	return s
}

// trigger creates trigger "t" on a source.
func (s *shop) trigger(kind state.SourceKind, change func(*clusterpb.Trigger)) {
	s.t.Helper()
	t := &clusterpb.Trigger{App: "shop", Name: "t", Function: "pack", From: statetest.On(kind, string(kind))}
	if change != nil {
		change(t)
	}
	s.store.Trigger(WithDefaults(t))
}

func TestPoliciesFollowTheDefinitions(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	if p := s.policy("queue/shop/queue"); p.Unknown || p.Serve || p.Lease != 30*time.Second || p.Attempts != 5 {
		t.Errorf("queue without a trigger: %+v", p)
	}
	if p := s.policy("trigger/shop/t"); !p.Unknown || p.Serve {
		t.Errorf("unknown trigger: %+v", p)
	}
	if p := s.policy("topic/shop/none"); !p.Unknown {
		t.Errorf("unknown topic: %+v", p)
	}
	if p := s.policy("stream/shop/stream"); p.Retention != 24*time.Hour {
		t.Errorf("stream: %+v", p)
	}
	if p := s.policy("async/shop/pack"); !p.Serve || p.MaxInFlight != callsPerNode || p.Batch != 1 {
		t.Errorf("async calls: %+v", p)
	}
	s.trigger(state.QueueSource, func(t *clusterpb.Trigger) { t.Batch, t.WindowMs, t.MaxConcurrency = 10, 500, 20 })
	if p := s.policy("queue/shop/queue"); !p.Serve || p.Batch != 10 || p.Window != 500*time.Millisecond || p.MaxInFlight != 20 || p.Lease != 0 {
		t.Errorf("queue with a trigger: %+v", p)
	}
	s.trigger(state.QueueSource, func(t *clusterpb.Trigger) { t.Batch = 10 })
	if p := s.policy("queue/shop/queue"); p.MaxInFlight != messagesPerNode {
		t.Errorf("queue without a bound: %+v", p)
	}
	s.store.Deploy("shop", "pack", &clusterpb.VersionConfig{MaxInstances: 2, Concurrency: 3})
	if p := s.policy("queue/shop/queue"); p.MaxInFlight != 2*3*leasesPerCall*10 {
		t.Errorf("queue of a function with a max: %+v", p)
	}
	s.trigger(state.QueueSource, func(t *clusterpb.Trigger) { t.Paused = true })
	if p := s.policy("queue/shop/queue"); p.Serve || p.Unknown {
		t.Errorf("paused trigger: %+v", p)
	}
}

func TestAFunctionShortensTheRetentionOfItsResults(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.trigger(state.TopicSource, nil)
	for _, tc := range []struct {
		cfg           *clusterpb.VersionConfig
		calls, events time.Duration
	}{
		{&clusterpb.VersionConfig{ResultRetentionMs: 5000}, 5 * time.Second, 0},
		{&clusterpb.VersionConfig{ResultRetentionMs: 5000, Job: true}, 5 * time.Second, 5 * time.Second},
		{&clusterpb.VersionConfig{Job: true}, ResultRetention, ResultRetention},
		{&clusterpb.VersionConfig{}, ResultRetention, 0},
	} {
		s.store.Deploy("shop", "pack", tc.cfg)
		calls, events := s.rule("async/shop/pack"), s.rule("trigger/shop/t")
		if calls.ResultRetention != tc.calls || events.ResultRetention != tc.events || calls.Job != tc.cfg.GetJob() {
			t.Errorf("%v: calls have the rule %+v, and events %+v", tc.cfg, calls, events)
		}
	}
}

func TestRulesFollowTheDefinitions(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	patient := dispatch.Retry{Attempts: 3, Patient: true, FreeDelays: true, MinBackoff: 10 * time.Second, MaxBackoff: time.Hour, MaxAge: 6 * time.Hour, FreeWaits: true}
	if r := s.rule("async/shop/pack"); r.Function != "pack" || r.ResultRetention != ResultRetention || r.Retry != patient {
		t.Errorf("async calls without settings: %+v", r)
	}
	if r := s.rule("trigger/shop/t"); r != nil {
		t.Errorf("unknown trigger: %+v", r)
	}
	s.trigger(state.TopicSource, func(t *clusterpb.Trigger) {
		t.OnFailure = &clusterpb.Destination{Kind: "queue", Name: "queue"}
		t.Retry = &clusterpb.Retry{Attempts: 7}
	})
	first := s.rule("trigger/shop/t")
	if first.Retry.Attempts != 7 || *first.OnFailure != (dispatch.Destination{Kind: "queue", Name: "queue"}) || first.OnSuccess != nil {
		t.Errorf("rule %+v", first)
	}
	if s.rule("trigger/shop/t") != first {
		t.Error("an unchanged rule was rebuilt")
	}
	if !s.router.Exists("shop", *first.OnFailure) || s.router.Exists("shop", dispatch.Destination{Kind: "bus", Name: "none"}) || !s.router.Exists("shop", dispatch.Destination{Kind: "function", Name: "pack:live"}) {
		t.Error("Exists does not distinguish destinations")
	}
}

// put returns the change record for an item write.
func put(t *testing.T, key string, value []byte) *eventspb.Message {
	t.Helper()
	body, err := proto.Marshal(&eventspb.Change{Key: key, New: &eventspb.Item{Key: key, Value: value, Revision: 7}})
	if err != nil {
		t.Fatal(err)
	}
	return &eventspb.Message{Id: "m1", Key: key, ContentType: store.ChangeType, Body: body, TimeUnixMs: 1000}
}

func object(t *testing.T) []byte {
	t.Helper()
	body, err := proto.Marshal(&eventspb.Object{Bytes: 2048, Etag: "e", Origin: "Put"})
	if err != nil {
		t.Fatal(err)
	}
	return body
}

func TestTriggerFilters(t *testing.T) {
	t.Parallel()
	order := &eventspb.Message{Id: "m1", Body: []byte(`{"total":120}`), Attributes: map[string]string{"type": "order.paid", "source": "web"}}
	for _, c := range []struct {
		name  string
		kind  state.SourceKind
		m     *eventspb.Message
		set   func(*clusterpb.Trigger)
		wants bool
	}{
		{"pattern on the content", state.BusSource, order, matching(`{"source":["web"],"detail":{"total":[{"numeric":[">",100]}]}}`), true},
		{"key", state.StreamSource, &eventspb.Message{Key: `a"b`}, matching(`{"key":["a\"b"]}`), true},
		{"another key", state.StreamSource, &eventspb.Message{Key: "b"}, matching(`{"key":["a"]}`), false},
		{"another source", state.BusSource, order, matching(`{"source":["shop"]}`), false},
		{"type", state.TopicSource, order, matching(`{"detail-type":[{"prefix":"order."}]}`), true},
		{"payload in the blob store", state.TopicSource, &eventspb.Message{Blob: "x"}, matching(`{"detail":{"total":[1]}}`), true},
		{"suffix", state.BucketSource, put(t, "a/cat.png", object(t)), func(t *clusterpb.Trigger) { t.Suffix = ".png" }, true},
		{"prefix", state.BucketSource, put(t, "a/cat.png", object(t)), func(t *clusterpb.Trigger) { t.Prefix = "b/" }, false},
		{"change", state.BucketSource, put(t, "a", object(t)), func(t *clusterpb.Trigger) { t.Changes = []string{"removed"} }, false},
		{"size", state.BucketSource, put(t, "a", object(t)), matching(`{"detail":{"object":{"size":[{"numeric":[">",2000]}]}}}`), true},
		{"new value", state.TableSource, put(t, "a", []byte(`{"n":1}`)), matching(`{"detail":{"new":{"n":[2]}}}`), false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := newShop(t)
			s.trigger(c.kind, c.set)
			p := s.policy("trigger/shop/t")
			if p.Accept == nil || p.Accept(c.m) != c.wants {
				t.Errorf("accepted = %v", !c.wants)
			}
		})
	}
}

func matching(text string) func(*clusterpb.Trigger) {
	return func(t *clusterpb.Trigger) { t.Pattern = text }
}

func TestPayloadsHaveTheirFormat(t *testing.T) {
	t.Parallel()
	plain := &eventspb.Message{Id: "m1", Key: "k", Body: []byte(`{"n":1}`), ContentType: "application/json", TimeUnixMs: 1000, Attributes: map[string]string{"type": "t1", "depth": "1"}}
	for _, c := range []struct {
		kind   state.SourceKind
		format string
		batch  uint32
		m      *eventspb.Message
		want   string
	}{
		{state.TopicSource, "raw", 1, plain, `{"n":1}`},
		{state.TopicSource, "raw", 5, plain, `[{"n":1}]`},
		{state.BucketSource, "raw", 1, put(t, "cat.png", object(t)), `"key":"cat.png"`},
		{state.TableSource, "raw", 1, put(t, "k", []byte(`5`)), `"new":5`},
		{state.QueueSource, "lambda", 1, plain, `"eventSource":"aws:sqs"`},
		{state.TopicSource, "lambda", 1, plain, `"EventSource":"aws:sns"`},
		{state.StreamSource, "lambda", 1, plain, `"eventSource":"aws:kinesis"`},
		{state.BusSource, "lambda", 1, plain, `"detail-type":"t1"`},
		{state.BucketSource, "lambda", 1, put(t, "cat.png", object(t)), `"eventName":"ObjectCreated:Put"`},
		{state.TableSource, "lambda", 1, put(t, "k", []byte(`5`)), `"eventName":"INSERT"`},
		{state.TopicSource, "google", 1, plain, `"data":"eyJuIjoxfQ=="`},
		{state.BucketSource, "google", 1, put(t, "cat.png", object(t)), `"name":"cat.png"`},
		{state.TopicSource, "cloudevents", 1, plain, `"source":"/apps/shop/topic/topic"`},
		{state.BucketSource, "cloudevents", 5, put(t, "cat.png", object(t)), `"type":"covey.bucket.created"`},
	} {
		t.Run(fmt.Sprintf("%s of %s by %d", c.format, c.kind, c.batch), func(t *testing.T) {
			t.Parallel()
			s := newShop(t)
			s.trigger(c.kind, func(t *clusterpb.Trigger) { t.Format, t.Batch = c.format, c.batch })
			queue := "trigger/shop/t"
			if c.kind == state.QueueSource {
				queue = "queue/shop/queue"
			}
			got, err := s.rule(queue).Payload(queue, []*eventspb.Delivery{{Message: c.m, Lease: &eventspb.Lease{Seq: 3, Attempt: 1}}})
			if err != nil {
				t.Fatal(err)
			}
			if !json.Valid(got.Body) || !strings.Contains(string(got.Body), c.want) || got.Supplied["depth"] != "" {
				t.Errorf("got %s with %v, want %s in it", got.Body, got.Supplied, c.want)
			}
		})
	}
}

func TestAnEventThatPassedASchemaIsLabelledAsJSON(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.trigger(state.TopicSource, func(t *clusterpb.Trigger) { t.Schema = "{}" })
	const queue = "trigger/shop/t"
	m := &eventspb.Message{Body: []byte(`{"n":1,"note":"&n=-1&"}`), ContentType: "application/x-www-form-urlencoded"}
	got, err := s.rule(queue).Payload(queue, []*eventspb.Delivery{{Message: m}})
	if err != nil || got.ContentType != "application/json" {
		t.Errorf("got %+v, %v", got, err)
	}
}

// policy and rule take a name without its incarnation.
func (s *shop) policy(name string) events.Policy {
	return s.router.Policy(eventstest.Stored(s.store.View(), name))
}

func (s *shop) rule(name string) *dispatch.Rule {
	return s.router.Rule(eventstest.Stored(s.store.View(), name))
}

func TestAPatternDeadLettersJSONThatItCannotRead(t *testing.T) {
	t.Parallel()
	const (
		large                   = `{"detail":{"total":[{"numeric":[">",100]}]}}`
		selected, dropped, dead = "selected", "dropped", "dead"
	)
	for _, c := range []struct{ name, pattern, contentType, body, want, reason string }{
		{"valid", large, "application/json", `{"total":250}`, selected, ""},
		{"valid, and too small", large, "application/json", `{"total":2}`, dropped, ""},
		{"a trailing comma", large, "application/json", `{"total":250,}`, dead, "invalid character"},
		{"NaN from Kafka, without a type", large, "", `{"total":250,"x":NaN}`, dead, "invalid character"},
		{"no JSON at all", large, "application/vnd.order+json", `total=250`, dead, "invalid character"},
		{"a mark", large, "application/json", "\ufeff" + `{"total":250}`, dead, "byte order mark"},
		{"a mark through SNS", large, "text/plain; charset=utf-8", "\ufeff" + `{"total":250}`, dead, "byte order mark"},
		{"UTF-16 through Kinesis", large, "application/octet-stream", "\xff\xfe{\x00}\x00", dead, "UTF-8"},
		{"cut short by curl", large, "application/x-www-form-urlencoded", `{"total":25`, dead, "unexpected end"},
		{"Windows-1252", `{"detail":{"name":["Zoë"]}}`, "application/json", `{"name":"Zo` + "\xeb" + `"}`, dead, "UTF-8"},
		{"a name with a dot", `{"detail.total":[250]}`, "", `{"total":250`, dead, "unexpected end"},
		{"one alternative", `{"$or":[{"source":["other"]},{"detail":{"total":[250]}}]}`, "", `{"total":250`, dead, "unexpected end"},
		{"for another trigger", `{"source":["other"],"detail":{"total":[250]}}`, "", `{"total":250`, dropped, ""},
		{"a pattern that ignores the payload", `{"source":["web"]}`, "", `{"total":250`, selected, ""},
		{"a pattern for text", `{"detail":[{"prefix":"he"}]}`, "", "hello", selected, ""},
		{"other text", `{"detail":[{"prefix":"he"}]}`, "", "bye", dropped, ""},
		{"plain text", large, "text/plain", "hello", dropped, ""},
		{"no payload", large, "application/json", "", dropped, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := newShop(t)
			s.trigger(state.TopicSource, matching(c.pattern))
			m := &eventspb.Message{Id: "m", ContentType: c.contentType, Body: []byte(c.body), Attributes: map[string]string{"source": "web"}}
			if accepted := s.policy("trigger/shop/t").Accept(m); accepted != (c.want != dropped) {
				t.Errorf("the subscription has accepted it: %t", accepted)
			}
			ok, err := s.rule("trigger/shop/t").Filter(m)
			if ok != (c.want == selected) || (err != nil) != (c.want == dead) || !strings.Contains(fmt.Sprint(err), c.reason) {
				t.Errorf("got %t, %v; want it %s %s", ok, err, c.want, c.reason)
			}
		})
	}
}

func TestTheWindowLearnsOfASingleAttempt(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	for attempts := range uint32(3) {
		s.trigger(state.QueueSource, func(t *clusterpb.Trigger) { t.Retry = &clusterpb.Retry{Attempts: attempts} })
		if single := s.policy("queue/shop/queue").Place(&eventspb.Stored{}).SingleAttempt; single != (attempts == 1) {
			t.Errorf("with %d attempts, SingleAttempt is %v", attempts, single)
		}
	}
}

func TestOnlyAdaptiveFalseTurnsTheWindowOff(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	for adaptive, hasWindow := range map[*bool]bool{nil: true, new(true): true, new(false): false} {
		s.trigger(state.QueueSource, func(t *clusterpb.Trigger) { t.MaxConcurrency, t.Adaptive = 50, adaptive })
		p := s.policy("queue/shop/queue")
		if timeout := p.Place(&eventspb.Stored{}).Timeout; timeout > 0 != hasWindow || p.MaxInFlight != 50 {
			t.Errorf("want a window: %v; got a timeout of %v and a limit of %d", hasWindow, timeout, p.MaxInFlight)
		}
	}
	if err := checkDelivery(&clusterpb.Trigger{Adaptive: new(false)}); err == nil {
		t.Error("a fixed pool without a size was accepted")
	}
}
