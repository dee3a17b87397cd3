package node_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

func TestAsynchronousCallsRunAndReachTheirDestination(t *testing.T) {
	t.Parallel()
	called := make(chan string, 16)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		called <- string(body)
	}))
	defer server.Close()
	c := nodetest.Start(t, 1)
	c.Nodes[0].Stop()
	c.Nodes[0].Config.AllowOutbound = []string{"127.0.0.0/8"}
	c.Nodes[0].Start()
	cl := c.Client()
	defer cl.Close()
	deploy(t, c, "echo", "echo", wire.FunctionSpec{})
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
	defer cancel()
	if _, err := cl.PutTrigger(ctx, "default", "calls", wire.TriggerSpec{Function: "echo", Async: true, OnSuccess: server.URL}, 0); err != nil {
		t.Fatal(err)
	}
	id, err := cl.InvokeAsync(ctx, &client.Call{Function: "echo", Body: []byte("hello")}, client.AsyncOptions{})
	if err != nil {
		t.Fatal(err)
	}
	in, err := cl.WaitInvocation(ctx, "", id)
	if err != nil || in.Status != wire.InvocationSucceeded || in.Attempts != 1 {
		t.Fatalf("got %+v, %v", in, err)
	}
	var result bytes.Buffer
	if err := cl.InvocationResult(ctx, "", id, &result); err != nil || result.String() != "hello" {
		t.Errorf("result %q, %v", result.String(), err)
	}
	select {
	case got := <-called:
		if !strings.Contains(got, id) || !strings.Contains(got, `"responsePayload":"hello"`) {
			t.Errorf("the destination got %q", got)
		}
	case <-ctx.Done():
		t.Error("the record did not arrive")
	}
	record, err := cl.Explain(ctx, id)
	if err != nil || record.Queue != "async/default/echo" {
		t.Errorf("record %+v, %v", record, err)
	}
	if _, err := cl.InvokeAsync(ctx, &client.Call{Function: "nobody"}, client.AsyncOptions{}); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("unknown function: %v", err)
	}
}

func TestWaitOutlastsAChangeOfLeader(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3)
	c.AwaitVoters(3)
	deploy(t, c, "echo", "echo", wire.FunctionSpec{})
	cl := c.Client()
	defer cl.Close()
	id, err := cl.InvokeAsync(t.Context(), &client.Call{Function: "echo"}, client.AsyncOptions{Delay: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	var waiting, waiters sync.WaitGroup
	for _, n := range c.Nodes {
		waiting.Add(1)
		answered := sync.OnceFunc(waiting.Done)
		waiters.Go(func() {
			defer answered()
			own := c.Client(n)
			defer own.Close()
			call, err := own.WatchInvocation(t.Context(), "", id, func(*wire.Invocation) bool { answered(); return true })
			if err != nil || call.Status != wire.InvocationCancelled {
				t.Errorf("through %s: %+v, %v", n.Config.Name, call, err)
			}
		})
	}
	waiting.Wait()
	testenv.Poll(t, func() error {
		for _, n := range c.Nodes {
			if n.EventsLeader() == string(n.Cluster().ID()) {
				return n.Events().Group().TransferLeadership(t.Context(), "")
			}
		}
		return errors.New("the events have no leader")
	})
	if err := cl.CancelInvocation(t.Context(), "", id); err != nil {
		t.Fatal(err)
	}
	waiters.Wait()
}
