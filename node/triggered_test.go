package node_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// An event travels from a topic through a trigger to the function, and its result
// record reaches a destination queue.
func TestAnEventRunsItsFunctionAndIsToldOf(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 1)
	cl := c.Client()
	defer cl.Close()
	deploy(t, c, "echo", "echo", wire.FunctionSpec{})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for _, source := range [][2]string{{"topic", "sales"}, {"queue", "done"}} {
		if _, err := cl.PutSource(ctx, "default", source[0], source[1], wire.SourceSpec{}, 0); err != nil {
			t.Fatal(err)
		}
	}
	for name, spec := range map[string]wire.TriggerSpec{
		"sales": {Function: "echo", Topic: "sales", OnSuccess: "queue/done"},
		"page":  {Function: "echo", Route: "POST /page/{id}", Auth: "public"},
	} {
		if _, err := cl.PutTrigger(ctx, "default", name, spec, 0); err != nil {
			t.Fatal(err)
		}
	}
	published, err := cl.Publish(ctx, "default", "topic", "sales", wire.Publication{Event: wire.Event{Text: `{"order":17}`, ContentType: "application/json"}})
	if err != nil {
		t.Fatal(err)
	}
	var got []wire.Received
	testenv.Poll(t, func() error {
		if got, err = cl.Receive(ctx, "default", "done", wire.ReceiveRequest{WaitMS: 1000}); err != nil {
			return err
		}
		if len(got) == 0 {
			return errors.New("no record has come")
		}
		return nil
	})
	if len(got) != 1 || !strings.Contains(got[0].Text, published[0].ID) || !strings.Contains(got[0].Text, `{"order":17}`) {
		t.Errorf("the record of event %s is %+v", published[0].ID, got)
	}

	resp, err := http.Post(cl.Addresses()[0]+"/app/default/page/7", "text/plain", strings.NewReader("hello"))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); err != nil || string(body) != "hello" {
		t.Errorf("the route answers %d %q, %v", resp.StatusCode, body, err)
	}
}

// The events cross a topic, a queue and a stream, without a function.
func TestSourcesFeedSources(t *testing.T) {
	t.Parallel()
	cl := nodetest.Start(t, 1).Client()
	defer cl.Close()
	ctx, must := t.Context(), func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, source := range [][2]string{{"topic", "in"}, {"queue", "between"}, {"stream", "log"}, {"queue", "out"}} {
		must(cl.PutSource(ctx, "default", source[0], source[1], wire.SourceSpec{}, 0))
	}
	must(cl.PutTrigger(ctx, "default", "a", wire.TriggerSpec{Function: "queue/between", Topic: "in", Pattern: []byte(`{"detail":{"keep":[true]}}`)}, 0))
	must(cl.PutTrigger(ctx, "default", "b", wire.TriggerSpec{Function: "stream/log", Queue: "between", Batch: 10}, 0))
	must(cl.PutTrigger(ctx, "default", "c", wire.TriggerSpec{Function: "queue/out", Stream: "log"}, 0))
	if _, err := cl.PutTrigger(ctx, "default", "back", wire.TriggerSpec{Function: "topic/in", Queue: "out"}, 0); !strings.Contains(fmt.Sprint(err), "loop") {
		t.Errorf("a loop: %v", err)
	} else if err := cl.DeleteSource(ctx, "default", "queue", "out", false); !strings.Contains(fmt.Sprint(err), "trigger/c") {
		t.Errorf("deleting a target: %v", err)
	}
	var sent []wire.Publication
	want, got := map[string][]string{}, map[string][]string{}
	for i := range 30 {
		e := wire.Event{Key: fmt.Sprint(i % 4), ContentType: "application/json", Attributes: map[string]string{"color": "red"}}
		e.Text = fmt.Sprintf(`{"keep":%t,"n":%d,"pad":"%s"}`, i%3 > 0, i, strings.Repeat("x", i/27*300_000))
		if sent = append(sent, wire.Publication{Event: e}); i%3 > 0 {
			want[e.Key] = append(want[e.Key], fmt.Sprintf("%.20s %d red application/json", e.Text, len(e.Text)))
		}
	}
	must(cl.Publish(ctx, "default", "topic", "in", sent...))
	testenv.Poll(t, func() error {
		received, err := cl.Receive(ctx, "default", "out", wire.ReceiveRequest{Max: 10, WaitMS: 1000})
		must(nil, err)
		for _, e := range received {
			got[e.Key] = append(got[e.Key], fmt.Sprintf("%.20s %d %s %s", e.Text, len(e.Text), e.Attributes["color"], e.ContentType))
			must(nil, cl.Settle(ctx, "default", "out", wire.Settlement{Lease: e.Lease, Verdict: "done"}))
		}
		if !reflect.DeepEqual(got, want) {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return nil
	})
}
