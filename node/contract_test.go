package node_test

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins/grpcplugin"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/coveytest"
	"github.com/covey-dev/covey/test/contract"
	"github.com/covey-dev/covey/test/nodetest"
)

func TestInMemoryPlatformKeepsTheContract(t *testing.T) {
	t.Parallel()
	for name, check := range map[string]func(context.Context, *coveytest.Platform) error{
		"sdk": func(ctx context.Context, p *coveytest.Platform) error {
			ctx = covey.WithPlatform(ctx, p.Call)
			return errors.Join(contract.Check(ctx, contract.ThroughSDK), contract.CheckCalls(ctx))
		},
		"grpc": func(ctx context.Context, p *coveytest.Platform) error {
			return contract.Check(grpcplugin.WithPlatform(ctx, p.Call), contract.ThroughGRPC)
		},
	} {
		p := coveytest.New("queue/orders", "topic/news", "table/totals", "bucket/files")
		p.AddTypedTable("carts", "buyer", "placed:number")
		p.AddFunction("other", contract.Other)
		if err := check(t.Context(), p); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		var orders []string
		for _, e := range p.Events("queue/orders") {
			orders = append(orders, string(e.Body))
		}
		if !slices.Equal(orders, contract.Orders()) {
			t.Errorf("%s: the queue holds %q", name, orders)
		}
	}
}

func TestNodeKeepsTheContract(t *testing.T) {
	t.Parallel()
	cl := nodetest.Start(t, 1).Client()
	defer cl.Close()
	for _, name := range []string{"sdk", "grpc"} { // each has an app of its name
		for _, function := range []string{name, "other"} {
			nodetest.Deploy(t, cl, name+"/"+function, filepath.Join(functions, "contract"), wire.FunctionSpec{})
		}
		for _, s := range []wire.Source{
			{Kind: "queue", Name: "orders"},
			{Kind: "topic", Name: "news"},
			{Kind: "table", Name: "totals"},
			{Kind: "bucket", Name: "files"},
			{Kind: "table", Name: "carts", SourceSpec: wire.SourceSpec{Key: []string{"buyer", "placed:number"}}},
		} {
			if _, err := cl.PutSource(t.Context(), name, s.Kind, s.Name, s.SourceSpec, 0); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := cl.Invoke(t.Context(), &client.Call{App: name, Function: name}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		page, err := cl.Browse(t.Context(), name, "queue", "orders", client.BrowseQuery{})
		if err != nil {
			t.Fatal(err)
		}
		var orders []string
		for _, m := range page.Items {
			orders = append(orders, string(m.Content()))
		}
		if !slices.Equal(orders, contract.Orders()) {
			t.Errorf("%s: the queue holds %q", name, orders)
		}
	}
}

func TestNextRunOfATaskKeepsItsDepth(t *testing.T) {
	t.Parallel()
	cl := nodetest.Start(t, 1).Client()
	defer cl.Close()
	nodetest.Deploy(t, cl, "chain", filepath.Join(functions, "contract"), wire.FunctionSpec{})
	id, err := cl.InvokeAsync(t.Context(), &client.Call{Function: "chain", Body: []byte("xx")}, client.AsyncOptions{})
	var depths []string
	for err == nil && id != "" {
		var call *wire.Invocation
		if call, err = cl.WaitInvocation(t.Context(), "", id); err != nil {
			break
		}
		depths = append(depths, string(call.Progress))
		var next strings.Builder
		err = cl.InvocationResult(t.Context(), "", id, &next)
		id = next.String()
	}
	if err != nil || !slices.Equal(depths, []string{"0", "0", "0"}) {
		t.Errorf("the runs reported the depths %q: %v", depths, err)
	}
}
