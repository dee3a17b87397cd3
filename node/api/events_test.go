package api

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/eventstest"
	"github.com/covey-dev/covey/events/publish"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/node/client/wire"
)

// newEventServer uses a real single-node broker, with the queue orders and the topic
// sales in the default app.
func newEventServer(t *testing.T) (*Server, *fakeNode, eventstest.Broker) {
	t.Helper()
	n := newFakeNode(t)
	plane := eventstest.New(t, func(string) events.Policy { return events.Policy{Retention: time.Hour} })
	s := newServer(t, n, func(c *Config) {
		c.Events, c.Publisher = plane, publish.New(plane, nil, n, clock.System{})
	})
	for _, path := range []string{ordersPath, salesPath} {
		into[wire.Source](t, do(s, "PUT", path, n.deployer, `{}`), http.StatusOK)
	}
	return s, n, plane
}

// Both events and calls take the fast path.
func TestEventsAndCallsShareAConnection(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	n.invoke = echo
	plane := eventstest.New(t, func(string) events.Policy { return events.Policy{} })
	s, address, _ := listen(t, n, func(c *Config) {
		c.Events, c.Publisher = plane, publish.New(plane, nil, n, clock.System{})
	})
	into[wire.Source](t, do(s, "PUT", ordersPath, n.deployer, `{}`), http.StatusOK)
	c := dial(t, address)
	for i := range uint64(3) {
		c.send("%s", strings.Replace(n.head("Content-Length: 2\r\n\r\nhi"), native, ordersPath+"/events", 1))
		resp, body := c.response()
		var taken wire.List[wire.Published]
		if err := json.Unmarshal([]byte(body), &taken); err != nil || resp.StatusCode != http.StatusAccepted || taken.Items[0].Position != i+1 {
			t.Fatalf("event %d: status %d: %s", i, resp.StatusCode, body)
		}
		c.send("%s", n.head("Content-Length: 2\r\n\r\nhi"))
		if resp, body := c.response(); resp.StatusCode != http.StatusOK || body != "hi" {
			t.Fatalf("call %d: status %d: %s", i, resp.StatusCode, body)
		}
	}
}

// contents stores large payloads in memory.
type contents struct{ sync.Map }

func (c *contents) Put(_ context.Context, r io.Reader) (string, int64, error) {
	content, err := io.ReadAll(r)
	digest := fmt.Sprintf("%x", sha256.Sum256(content))
	c.Store(digest, content)
	return digest, int64(len(content)), err
}

func (c *contents) Open(_ context.Context, digest string) (io.ReadCloser, error) {
	content, _ := c.Load(digest)
	return io.NopCloser(bytes.NewReader(content.([]byte))), nil
}

// The messages are so large that only one fits in a response.
func TestLargeMessagesAreReceivedWhole(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	plane := eventstest.New(t, func(string) events.Policy { return events.Policy{} })
	s := newServer(t, n, func(c *Config) {
		c.Events, c.Publisher = plane, publish.New(plane, &contents{}, n, clock.System{})
	})
	into[wire.Source](t, do(s, "PUT", ordersPath, n.deployer, `{}`), http.StatusOK)
	for _, letter := range []string{"a", "b"} {
		into[wire.List[wire.Published]](t, do(s, "POST", ordersPath+"/events", n.invoker, strings.Repeat(letter, 5<<20)), http.StatusAccepted)
	}
	for _, letter := range []string{"a", "b"} {
		got := into[wire.List[wire.Received]](t, do(s, "POST", ordersPath+"/receive", n.invoker, `{"max":10,"wait_ms":5000}`), http.StatusOK)
		if len(got.Items) != 1 || got.Items[0].Text != strings.Repeat(letter, 5<<20) || got.Items[0].Attempt != 1 {
			t.Errorf("received %d messages instead of the one of %s", len(got.Items), letter)
		}
	}
}

const (
	salesPath = "/v1/apps/default/sources/topic/sales"
	waitPath  = "/v1/apps/default/backlog/queue/orders"
)

func TestMessageTakesTheHeadersOfACall(t *testing.T) {
	t.Parallel()
	s, n, _ := newEventServer(t)
	send := func(text string, header ...string) wire.Published {
		return into[wire.List[wire.Published]](t, do(s, "POST", ordersPath+"/events", n.invoker, text, header...), http.StatusAccepted).Items[0]
	}
	send("first", wire.HeaderIdempotencyKey, "a")
	if again := send("again", wire.HeaderIdempotencyKey, "a"); !again.Duplicate {
		t.Errorf("the same key gave %+v", again)
	}
	send("later", wire.HeaderDelay, "3600000")
	send("old", wire.HeaderIdempotencyKey, "b", wire.HeaderReplace, "true")
	send("new", wire.HeaderIdempotencyKey, "b", wire.HeaderReplace, "true")
	var got []string
	for _, m := range into[wire.List[wire.Received]](t, do(s, "POST", ordersPath+"/receive", n.invoker, `{"max":10}`), http.StatusOK).Items {
		got = append(got, m.Text)
	}
	if text := strings.Join(got, " "); text != "first new" {
		t.Errorf("received %s", text)
	}
	const event = `{"specversion":"1.0","id":"1","source":"s","type":"t"}`
	w := do(s, "POST", ordersPath+"/events", n.invoker, "["+event+","+event+"]", "Content-Type", "application/cloudevents-batch+json", wire.HeaderIdempotencyKey, "c")
	if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), "names one event") {
		t.Errorf("two events with one key: %d %s", w.Code, w.Body)
	}
}

func TestMessagesAreSentReceivedAndSettled(t *testing.T) {
	t.Parallel()
	s, n, _ := newEventServer(t)
	for range 2 { // the second is a client that sends its request again
		w := do(s, "POST", ordersPath+"/events", n.invoker, `{"total":7}`, "Content-Type", "application/json",
			wire.HeaderKey, "ann", wire.HeaderAttributePrefix+"Type", "order.placed", wire.HeaderRequestID, "r1")
		if out := into[wire.List[wire.Published]](t, w, http.StatusAccepted); len(out.Items) != 1 || out.Items[0].ID == "" {
			t.Fatalf("published %+v", out)
		}
	}
	got := into[wire.List[wire.Received]](t, do(s, "POST", ordersPath+"/receive", n.invoker, `{"max":10}`), http.StatusOK)
	if len(got.Items) != 1 {
		t.Fatalf("received %+v", got)
	}
	m := got.Items[0]
	if m.Text != `{"total":7}` || m.Key != "ann" || m.Attributes["type"] != "order.placed" || m.Attributes["caller"] != "invoker" || m.Attempt != 1 {
		t.Errorf("received %+v", m)
	}
	settle := func(claim, verdict string) string {
		return `{"leases":[{"lease":"` + claim + `","verdict":"` + verdict + `","reason":"broken` + strings.Repeat("!", 5000) + `"}]}`
	}
	if w := do(s, "POST", ordersPath+"/settle", n.invoker, settle(m.Lease, "dead")); w.Code != http.StatusNoContent {
		t.Fatalf("settle: %d %s", w.Code, w.Body)
	}
	refused(t, do(s, "POST", ordersPath+"/settle", n.invoker, settle(m.Lease, "done")), http.StatusConflict, wire.CodeConflict)
	refused(t, do(s, "POST", ordersPath+"/settle", n.invoker, settle("x", "done")), http.StatusBadRequest, wire.CodeBadRequest)

	// Browse, redrive and purge a dead letter.
	dead := into[wire.StoredEvents](t, do(s, "GET", waitPath+"?dead=true", n.reader, ""), http.StatusOK)
	if len(dead.Items) != 1 || dead.Items[0].Reason != "broken"+strings.Repeat("!", 1024-len("broken")) || dead.Items[0].State != "dead" || dead.Items[0].ID != m.ID {
		t.Errorf("dead letters %+v", dead)
	}
	if moved := into[wire.Moved](t, do(s, "POST", waitPath+"/redrive", n.deployer, `{}`), http.StatusOK); moved.Moved != 1 {
		t.Errorf("redriven %+v", moved)
	}
	backlog := into[wire.Backlog](t, do(s, "GET", "/v1/apps/default/backlog", n.reader, ""), http.StatusOK)
	if len(backlog.Queues) != 1 || backlog.Queues[0].Ready != 1 || backlog.Queues[0].Name != "orders" || backlog.Queues[0].Dead != 0 {
		t.Errorf("backlog %+v", backlog)
	}
	refused(t, do(s, "POST", waitPath+"/purge", n.invoker, ""), http.StatusForbidden, wire.CodeDenied)
	if moved := into[wire.Moved](t, do(s, "POST", waitPath+"/purge", n.deployer, ""), http.StatusOK); moved.Moved != 1 {
		t.Errorf("purged %+v", moved)
	}
}

func TestRecordsAreReadInOrder(t *testing.T) {
	t.Parallel()
	s, n, _ := newEventServer(t)
	into[wire.List[wire.Published]](t, do(s, "POST", salesPath+"/events/batch", n.invoker,
		`{"events":[{"text":"one"},{"bytes":"/w==","key":"k"},{"text":"three"}]}`), http.StatusAccepted)
	event := `{"specversion":"1.0","id":"e1","source":"/shop","type":"paid","data":{"x":1}}`
	into[wire.List[wire.Published]](t, do(s, "POST", salesPath+"/events", n.invoker, event, "Content-Type", "application/cloudevents+json"), http.StatusAccepted)

	page := into[wire.StreamRecords](t, do(s, "GET", salesPath+"/events?max=2", n.reader, ""), http.StatusOK)
	if len(page.Items) != 2 || page.Items[0].Text != "one" || string(page.Items[1].Bytes) != "\xff" || page.Items[1].Key != "k" {
		t.Fatalf("read %+v", page)
	}
	from, err := json.Marshal(page.Next)
	if err != nil {
		t.Fatal(err)
	}
	page = into[wire.StreamRecords](t, do(s, "GET", salesPath+"/events?wait=1s&from="+string(from), n.reader, ""), http.StatusOK)
	if len(page.Items) != 2 || page.Items[1].ID != "e1" || page.Items[1].Text != `{"x":1}` || page.Items[1].Attributes["type"] != "paid" {
		t.Errorf("then %+v", page)
	}
	if len(page.Items) == 2 && page.Items[0].Position >= page.Items[1].Position {
		t.Errorf("positions do not grow: %+v", page)
	}
}

func TestSendersSayNothingInThePlatformsName(t *testing.T) {
	t.Parallel()
	s, n, _ := newEventServer(t)
	do(s, "POST", ordersPath+"/events", n.invoker, "x", wire.HeaderAttributePrefix+"Covey-To", "https://example.com/", wire.HeaderAttributePrefix+"Depth", "0")
	do(s, "POST", ordersPath+"/events/batch", n.invoker, `{"events":[{"text":"x","attributes":{"covey-to":"https://example.com/","caller":"root"}}]}`)
	got := into[wire.List[wire.Received]](t, do(s, "POST", ordersPath+"/receive", n.invoker, `{"max":10}`), http.StatusOK)
	if len(got.Items) != 2 {
		t.Fatalf("received %+v", got)
	}
	for i, want := range []map[string]string{
		{events.AttrCaller: "invoker", "sender-covey-to": "https://example.com/", "sender-depth": "0"},
		{events.AttrCaller: "invoker", "sender-covey-to": "https://example.com/", "sender-caller": "root"},
	} {
		if diff := cmp.Diff(want, got.Items[i].Attributes); diff != "" {
			t.Errorf("attributes (-want +got):\n%s", diff)
		}
	}
}

func TestEventsForNobodyAreRefused(t *testing.T) {
	t.Parallel()
	s, n, _ := newEventServer(t)
	refused(t, do(s, "POST", "/v1/apps/default/sources/topic/none/events", n.invoker, "x"), http.StatusNotFound, wire.CodeNotFound)
	refused(t, do(s, "POST", "/v1/apps/default/sources/bucket/b/events", n.invoker, "x"), http.StatusBadRequest, wire.CodeBadRequest)
	refused(t, do(s, "POST", salesPath+"/events", n.reader, "x"), http.StatusForbidden, wire.CodeDenied)
	refused(t, do(s, "POST", salesPath+"/receive", n.invoker, ""), http.StatusBadRequest, wire.CodeBadRequest)
	refused(t, do(s, "GET", ordersPath+"/events", n.reader, ""), http.StatusBadRequest, wire.CodeBadRequest)
	refused(t, do(s, "GET", "/v1/apps/default/backlog/topic/sales", n.reader, ""), http.StatusNotFound, wire.CodeNotFound)
	refused(t, do(s, "GET", "/v1/apps/default/backlog/queue/none", n.reader, ""), http.StatusNotFound, wire.CodeNotFound)
	refused(t, do(newServer(t, n), "POST", salesPath+"/events", n.invoker, "x"), http.StatusServiceUnavailable, wire.CodeUnavailable)
}

func TestATriggerGetsItsEventsAgain(t *testing.T) {
	t.Parallel()
	s, n, plane := newEventServer(t)
	into[wire.Trigger](t, do(s, "PUT", packPath, n.deployer, `{"function":"echo","topic":"sales"}`), http.StatusOK)
	do(s, "POST", salesPath+"/events", n.invoker, "x")
	waiting := func(want uint64) {
		t.Helper()
		deadline := time.Now().Add(time.Minute)
		for {
			found, err := plane.Inspect(t.Context(), "trigger/")
			if err != nil {
				t.Fatal(err)
			}
			var got uint64
			for _, q := range found.GetQueues() {
				got += q.GetReady()
			}
			if got == want {
				return
			}
			if time.Now().After(deadline) {
				t.Fatalf("%d events wait, want %d", got, want)
			}
			select {
			case <-t.Context().Done():
			case <-time.After(5 * time.Millisecond):
			}
		}
	}
	waiting(1)
	if w := do(s, "POST", packPath+"/replay", n.deployer, `{"from":"all"}`); w.Code != http.StatusNoContent {
		t.Fatalf("replay: %d %s", w.Code, w.Body)
	}
	waiting(2)
	refused(t, do(s, "POST", packPath+"/replay", n.deployer, `{}`), http.StatusBadRequest, wire.CodeBadRequest)
}

func TestADeletedSourceTakesItsEventsAlong(t *testing.T) {
	t.Parallel()
	s, n, plane := newEventServer(t)
	do(s, "POST", ordersPath+"/events", n.invoker, "x")
	into[wire.Trigger](t, do(s, "PUT", packPath, n.deployer, `{"function":"echo","topic":"sales"}`), http.StatusOK)
	if _, err := plane.Append(t.Context(), &eventspb.Append{Queue: eventstest.Stored(n.View(), "trigger/default/pack"), Message: events.Encode(&eventspb.Message{Id: "m"})}); err != nil {
		t.Fatal(err)
	}
	do(s, "DELETE", ordersPath, n.deployer, "")
	do(s, "DELETE", salesPath+"?triggers=true", n.deployer, "")
	left, err := plane.Inspect(t.Context(), "")
	if err != nil || len(left.GetQueues())+len(left.GetStreams()) != 0 {
		t.Errorf("left are %v, %v", left, err)
	}
	if strings.Contains(do(s, "GET", "/v1/triggers", n.reader, "").Body.String(), "pack") {
		t.Error("the trigger stayed")
	}
}
