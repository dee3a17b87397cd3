package node_test

import (
	"context"
	"errors"
	"io"
	"net/http"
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
