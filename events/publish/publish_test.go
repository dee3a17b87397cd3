package publish_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/publish"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/errdefs"
)

// fakeBroker records appends and stores blobs in memory.
type fakeBroker struct {
	appended []*eventspb.Append
	dedup    string // from the last transaction
	contents map[string][]byte
	full     error // returned by Put
}

func (p *fakeBroker) Commit(_ context.Context, txn *eventspb.Txn) (*eventspb.Outcome, error) {
	p.appended = append(p.appended, txn.GetAppends()...)
	p.dedup = txn.GetDedup()
	return &eventspb.Outcome{Receipts: make([]*eventspb.Receipt, len(txn.GetAppends()))}, nil
}

// last returns the latest append and its message.
func (p *fakeBroker) last(t *testing.T) (*eventspb.Append, *eventspb.Message) {
	t.Helper()
	a, m := p.appended[len(p.appended)-1], &eventspb.Message{}
	if err := proto.Unmarshal(a.GetMessage(), m); err != nil {
		t.Fatal(err)
	}
	return a, m
}

func (p *fakeBroker) Put(_ context.Context, r io.Reader) (string, int64, error) {
	if p.full != nil {
		return "", 0, p.full
	}
	content, err := io.ReadAll(r)
	p.contents["digest"] = content
	return "digest", int64(len(content)), err
}

func (p *fakeBroker) Open(_ context.Context, digest string) (io.ReadCloser, error) {
	return io.NopCloser(bytes.NewReader(p.contents[digest])), nil
}

func open(t *testing.T) (*publish.Publisher, *fakeBroker) {
	t.Helper()
	store := statetest.New(t)
	store.Source(&clusterpb.Source{Kind: "queue", App: "shop", Name: "orders", DelayMs: 5000})
	store.Source(&clusterpb.Source{Kind: "queue", App: "shop", Name: "steps", Ordered: true})
	store.Source(&clusterpb.Source{Kind: "topic", App: "shop", Name: "news"})
	store.Source(&clusterpb.Source{Kind: "table", App: "shop", Name: "totals"})
	p := &fakeBroker{contents: map[string][]byte{}}
	return publish.New(p, p, store, clock.System{}), p
}

func source(kind state.SourceKind, name string) state.SourceKey {
	return state.SourceKey{Kind: kind, App: "shop", Name: name}
}

func TestEventsAreAppendedToTheirSource(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name          string
		to            state.SourceKey
		event         publish.Event
		queue, stream string
		key           string
		late          time.Duration
	}{
		{name: "topic", to: source(state.TopicSource, "news"), event: publish.Event{Key: "k"}, stream: "topic/shop/news", key: "k"},
		{name: "queue", to: source(state.QueueSource, "orders"), queue: "queue/shop/orders"},
		{name: "queue's own delay", to: source(state.QueueSource, "orders"), event: publish.Event{Delay: -1}, queue: "queue/shop/orders", late: 5 * time.Second},
		{name: "delay", to: source(state.QueueSource, "orders"), event: publish.Event{Delay: time.Minute}, queue: "queue/shop/orders", late: time.Minute},
		{name: "ordered queue", to: source(state.QueueSource, "steps"), queue: "queue/shop/steps", key: events.KeyOrdered},
		{name: "ordered queue with a key", to: source(state.QueueSource, "steps"), event: publish.Event{Key: "k"}, queue: "queue/shop/steps", key: "k"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			p, broker := open(t)
			if _, err := p.Publish(t.Context(), c.to, c.event); err != nil {
				t.Fatal(err)
			}
			a, m := broker.last(t)
			if events.Plain(a.GetQueue()) != c.queue || events.Plain(a.GetStream()) != c.stream || m.GetKey() != c.key || m.GetId() == "" {
				t.Errorf("appended %v", a)
			}
			late := time.Duration(a.GetDelayMs()) * time.Millisecond
			if late != c.late {
				t.Errorf("late by %v, want %v", late, c.late)
			}
		})
	}
}

// staleControl has an empty local view.
type staleControl struct{ *statetest.Cluster }

func (l staleControl) View() *state.View { return state.New().View() }

func TestSourceCreatedOnAnotherNodeIsFound(t *testing.T) {
	t.Parallel()
	store := statetest.New(t)
	store.Source(&clusterpb.Source{Kind: "topic", App: "shop", Name: "news"})
	broker := &fakeBroker{}
	p := publish.New(broker, broker, staleControl{store}, clock.System{})
	if _, err := p.Publish(t.Context(), source(state.TopicSource, "news"), publish.Event{}); err != nil || len(broker.appended) != 1 {
		t.Errorf("%d appended, %v", len(broker.appended), err)
	}
}

func TestRequestIDDeduplicatesTheWholeTransaction(t *testing.T) {
	t.Parallel()
	p, broker := open(t)
	if _, err := p.PublishOnce(t.Context(), "r1", source(state.TopicSource, "news"), publish.Event{}, publish.Event{Dedup: "own"}); err != nil {
		t.Fatal(err)
	}
	if !strings.HasSuffix(broker.dedup, "/2/r1") {
		t.Errorf("the transaction's deduplication ID is %q", broker.dedup)
	}
	for i, want := range []string{"", "own"} {
		if got := broker.appended[i].GetDedup(); got != want {
			t.Errorf("event %d has deduplication ID %q, want %q", i, got, want)
		}
	}
}

func TestInvalidEventFailsTheWholeRequest(t *testing.T) {
	t.Parallel()
	full := errors.New("the disk is full")
	for _, c := range []struct {
		name  string
		to    state.SourceKey
		event publish.Event
		want  error
	}{
		{name: "table", to: source(state.TableSource, "totals"), want: publish.ErrKind},
		{name: "long delay", to: source(state.TopicSource, "news"), event: publish.Event{Delay: events.MaxDelay + 1}, want: events.ErrInvalid},
		{name: "no source", to: source(state.TopicSource, "none"), want: publish.ErrNoSource},
		{name: "non-UTF-8 key", to: source(state.TopicSource, "news"), event: publish.Event{Key: "\xff"}, want: events.ErrInvalid},
		{name: "non-UTF-8 attribute", to: source(state.TopicSource, "news"), event: publish.Event{Attributes: map[string]string{"a": "\xff"}}, want: events.ErrInvalid},
		{name: "blob store failure", to: source(state.TopicSource, "news"), event: publish.Event{Body: make([]byte, events.MaxInlineBody+1)}, want: full},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			p, broker := open(t)
			broker.full = full
			if _, err := p.Publish(t.Context(), c.to, publish.Event{}, c.event); !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
			if len(broker.appended) > 0 {
				t.Errorf("appended %v", broker.appended)
			}
		})
	}
}

func TestPayloadRoundTrip(t *testing.T) {
	t.Parallel()
	p, broker := open(t)
	for _, size := range []int{10, events.MaxInlineBody + 1} {
		body := []byte(strings.Repeat("x", size))
		if _, err := p.Publish(t.Context(), source(state.TopicSource, "news"), publish.Event{Body: body}); err != nil {
			t.Fatal(err)
		}
		body[0] = 'y' // Publish must not retain the body
		_, m := broker.last(t)
		got, err := p.Payload(t.Context(), m, events.MaxInlineBody+1)
		if err != nil || string(got) != strings.Repeat("x", size) {
			t.Errorf("%d bytes came back as %d, %v", size, len(got), err)
		}
		if _, err := p.Payload(t.Context(), m, events.MaxInlineBody); (size > events.MaxInlineBody) != errors.Is(err, errdefs.ErrTooLarge) {
			t.Errorf("%d bytes, a bound of %d: %v", size, events.MaxInlineBody, err)
		}
	}
}

// TestLargeBatchFitsOneTransaction publishes more payload than a transaction can hold
// inline.
func TestLargeBatchFitsOneTransaction(t *testing.T) {
	t.Parallel()
	p, broker := open(t)
	all := make([]publish.Event, 10)
	for i := range all {
		all[i].Body = make([]byte, 50_000)
	}
	if _, err := p.Publish(t.Context(), source(state.TopicSource, "news"), all...); err != nil {
		t.Fatal(err)
	}
	size := 0
	for _, a := range broker.appended {
		size += len(a.GetMessage())
	}
	if len(broker.appended) != len(all) || size < 250_000 || size > 400_000 {
		t.Errorf("%d messages of %d bytes", len(broker.appended), size)
	}
}

func TestSendersCannotImitateCoveysOwnEvents(t *testing.T) {
	t.Parallel()
	control := statetest.New(t)
	control.Source(&clusterpb.Source{Kind: "bus", App: "shop", Name: "alerts"})
	p := publish.New(new(fakeBroker), nil, control, clock.System{})
	budgets := map[string]string{events.AttrSource: "covey.budgets"}
	buckets := map[string]string{events.AttrSource: "aws.s3"}
	for _, e := range []publish.Event{{Attributes: budgets}, {Attributes: budgets, Own: true}, {Attributes: buckets}, {ContentType: "application/x-covey-change"}} {
		if _, err := p.Publish(t.Context(), source(state.BusSource, "alerts"), e); (err == nil) != e.Own {
			t.Errorf("%+v: got %v", e, err)
		}
	}
}
