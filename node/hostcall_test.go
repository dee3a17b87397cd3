package node_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/plugintest/program"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

func nested(t *testing.T, in program.Input) string {
	t.Helper()
	raw, err := json.Marshal(in)
	if err != nil {
		t.Fatal(err)
	}
	return string(raw)
}

// TestFunctionInvokesOthersOfItsApp covers local, forwarded and rejected host calls.
func TestFunctionInvokesOthersOfItsApp(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3)
	deploy(t, c, "caller", "conformance", wire.FunctionSpec{Concurrency: 32})
	deploy(t, c, "callee", "conformance", wire.FunctionSpec{MaxInstances: 1})
	inner := nested(t, program.Input{Op: program.OpEcho, Data: "from the callee"})
	for _, n := range c.Nodes {
		cl := c.Client(n)
		defer cl.Close()
		through := func(target, data string) (*client.Reply, error) {
			return cl.Invoke(t.Context(), order("caller", program.Input{Op: program.OpInvoke, Type: target, Data: data}))
		}
		for _, target := range []string{"callee", "callee:1", "callee:live"} {
			reply, err := through(target, inner)
			if err != nil || !bytes.Contains(reply.Body, []byte("from the callee")) {
				t.Errorf("%s through %s: %v", target, n.Config.Name, err)
			}
		}
		for _, tc := range []struct{ name, target, data, says string }{
			{"unknown function", "nobody", inner, "unknown function"},
			{"another app", "shop/callee", inner, "NAME@APP"},
			{"callee's error", "callee", nested(t, program.Input{Op: program.OpError, Type: "NoWings", Data: "cannot fly"}), "cannot fly"},
		} {
			_, err := through(tc.target, tc.data)
			answer, ok := errors.AsType[*client.Error](err)
			if !ok || !errors.Is(err, client.ErrFunction) || answer.Problem.Error == nil || !strings.Contains(answer.Problem.Error.Message, tc.says) {
				t.Errorf("%s: %v", tc.name, err)
			}
		}
	}
}

// TestFunctionsThatInvokeEachOtherWithoutEndAreStopped nests calls deeper than the
// platform allows, across nodes.
func TestFunctionsThatInvokeEachOtherWithoutEndAreStopped(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 2)
	deploy(t, c, "f", "conformance", wire.FunctionSpec{Concurrency: 64})
	cl := c.Client()
	defer cl.Close()
	nest := func(depth int) program.Input {
		in := program.Input{Op: program.OpEcho, Data: "bottom"}
		for range depth {
			in = program.Input{Op: program.OpInvoke, Type: "f", Data: nested(t, in)}
		}
		return in
	}
	if reply, err := cl.Invoke(t.Context(), order("f", nest(8))); err != nil || !bytes.Contains(reply.Body, []byte("bottom")) {
		t.Errorf("8 deep: %v", err)
	}
	_, err := cl.Invoke(t.Context(), order("f", nest(plugins.MaxDepth+1)))
	answer, ok := errors.AsType[*client.Error](err)
	if !ok || answer.Problem.Error == nil || !strings.Contains(answer.Problem.Error.Message, "depth") {
		t.Errorf("%d deep: %v", plugins.MaxDepth+1, err)
	}
}

// TestFunctionsKeepDataAndSendEvents has a function use a queue, a table and a bucket, from
// each node of a cluster.
func TestFunctionsKeepDataAndSendEvents(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 2)
	deploy(t, c, "f", "conformance", wire.FunctionSpec{Concurrency: 8})
	cl := c.Client()
	defer cl.Close()
	for kind, name := range map[string]string{"queue": "orders", "table": "totals", "bucket": "inbox"} {
		if _, err := cl.PutSource(t.Context(), "default", kind, name, wire.SourceSpec{}, 0); err != nil {
			t.Fatal(err)
		}
	}
	for i, n := range c.Nodes {
		at := c.Client(n)
		defer at.Close()
		run := func(in program.Input) (out program.Output) {
			t.Helper()
			// A node may learn of a source shortly after its creation is acknowledged.
			testenv.Poll(t, func() error {
				reply, err := at.Invoke(t.Context(), order("f", in))
				if err != nil {
					return err
				}
				return json.Unmarshal(reply.Body, &out)
			})
			return out
		}
		if got := run(program.Input{Op: program.OpCount, Type: "totals", Data: "eggs", N: 3}); got.N != 3*(i+1) {
			t.Errorf("%s counted %d, want %d", n.Config.Name, got.N, 3*(i+1))
		}
		if got := run(program.Input{Op: program.OpCollect, Type: "inbox"}); got.Data != "" {
			t.Errorf("%s found %q in an empty bucket", n.Config.Name, got.Data)
		}
		if got := run(program.Input{Op: program.OpSend, Type: "orders", Data: "egg"}); got.Data == "" {
			t.Errorf("%s sent an event without an id", n.Config.Name)
		}
	}
	page, err := cl.Browse(t.Context(), "default", "queue", "orders", client.BrowseQuery{})
	if err != nil || len(page.Items) != len(c.Nodes) || string(page.Items[0].Content()) != "egg" || page.Items[0].Attributes["depth"] != "1" {
		t.Errorf("the queue holds %+v, %v", page, err)
	}
}
