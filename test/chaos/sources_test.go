package chaos

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// event is the payload, which has the same form for every source.
type event struct {
	ID  string `json:"id"`
	Key string `json:"-"` // only of ordered sources
	// Even is the field that some subscribers filter on.
	Even bool `json:"even"`
	// Padding moves the payload to the blob store.
	Padding string `json:"padding,omitempty"`
}

func (e *event) text() string {
	text, err := json.Marshal(e)
	if err != nil {
		panic(err) // plain fields
	}
	return string(text)
}

// source is an event source and its subscribers.
type source struct {
	kind, name string
	// subscribers are functions, each with a trigger of the same name. Those whose name ends
	// in -even want every other event.
	subscribers []string
	// ordered sources deliver events with the same key in order.
	ordered bool
	publish func(ctx context.Context, p *publisher, e *event) error
}

func (s *source) String() string { return s.kind + "/" + s.name }

// sources has one source of each kind except schedules.
func sources() []*source {
	return []*source{
		{kind: "queue", name: "orders", subscribers: []string{"pack"}, ordered: true, publish: publish},
		{kind: "queue", name: "mails", subscribers: []string{"mail"}, publish: publish},
		{kind: "topic", name: "sales", subscribers: []string{"bill", "thank-even"}, ordered: true, publish: publish},
		{kind: "bus", name: "shop", subscribers: []string{"audit", "gift-even"}, ordered: true, publish: publish},
		{kind: "stream", name: "clicks", subscribers: []string{"count"}, ordered: true, publish: publish},
		{kind: "table", name: "users", subscribers: []string{"greet"}, ordered: true, publish: putItem},
		{kind: "bucket", name: "photos", subscribers: []string{"shrink"}, publish: putObject},
		{kind: "async", name: "report", subscribers: []string{"report"}, publish: invokeAsync},
		{kind: "route", name: "visit", subscribers: []string{"visit"}, publish: request},
	}
}

// trigger binds a subscriber to the source.
func (s *source) trigger(subscriber string) wire.TriggerSpec {
	spec := wire.TriggerSpec{Function: subscriber, Attempts: attempts, MinBackoffMS: minBackoffMS, MaxBackoffMS: maxBackoffMS}
	switch s.kind {
	case "queue":
		spec.Queue = s.name
	case "topic":
		spec.Topic = s.name
	case "bus":
		spec.Bus = s.name
	case "stream":
		spec.Stream, spec.Batch = s.name, 10
	case "table":
		spec.Table = s.name
	case "bucket":
		spec.Bucket, spec.Changes = s.name, []string{"created"}
	case "async":
		spec.Async = true
	case "route":
		spec = wire.TriggerSpec{Function: spec.Function, Route: "POST /" + s.name}
	}
	if choosy(subscriber) {
		spec.Pattern = json.RawMessage(`{"detail":{"even":[true]}}`)
	}
	return spec
}

// Short backoffs let retries finish within the test.
const minBackoffMS, maxBackoffMS = 100, 2000

func publish(ctx context.Context, p *publisher, e *event) error {
	if p.rand.IntN(100) == 0 && !slices.ContainsFunc(p.source.subscribers, choosy) { // a pattern cannot see a large payload
		e.Padding = strings.Repeat(".", events.MaxInlineBody)
	}
	_, err := p.client.Publish(ctx, "default", p.source.kind, p.source.name, wire.Publication{
		Event: wire.Event{ID: e.ID, Key: e.Key, ContentType: "application/json", Text: e.text()},
	})
	return err
}

func putItem(ctx context.Context, p *publisher, e *event) error {
	_, err := p.client.PutItem(ctx, "default", p.source.name, e.Key, []byte(e.text()), client.ItemWrite{})
	return err
}

// putObject uses the event ID as the object key. It also deletes an older object, so
// that a soak run does not fill the disk.
func putObject(ctx context.Context, p *publisher, e *event) error {
	text := e.text()
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader([]byte(text))), nil }
	if old := len(p.sent) - objectsKept; old >= 0 {
		_ = p.client.DeleteObject(ctx, "default", p.source.name, p.sent[old].ID) // best effort
	}
	return p.client.PutObject(ctx, "default", p.source.name, e.ID, "application/json", open, int64(len(text)))
}

// objectsKept is the number of objects that a publisher retains.
const objectsKept = 100

func invokeAsync(ctx context.Context, p *publisher, e *event) error {
	_, err := p.client.InvokeAsync(ctx, &client.Call{Function: p.source.name, Body: []byte(e.text())}, client.AsyncOptions{})
	return err
}

// request calls a route on one node without retries, like a browser.
func request(ctx context.Context, p *publisher, e *event) error {
	m := p.cluster.nodes[p.rand.IntN(len(p.cluster.nodes))]
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+m.api()+"/app/default/"+p.source.name, bytes.NewReader([]byte(e.text())))
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+p.cluster.token)
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, 4096))
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s answered %s: %s", m.name, resp.Status, text)
	}
	return err
}
