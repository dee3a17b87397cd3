package node_test

import (
	"bytes"
	"context"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

func TestOneNodeDeploysAndInvokes(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 1)
	cl := c.Client()
	defer cl.Close()
	deploy(t, c, "echo", "echo", wire.FunctionSpec{})
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	for i := range 3 {
		reply, err := cl.Invoke(ctx, &client.Call{Function: "echo", Body: []byte("hello")})
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(reply.Body, []byte("hello")) || reply.Cold != (i == 0) {
			t.Errorf("call %d: %q, cold %v", i, reply.Body, reply.Cold)
		}
	}
}

func TestThreeNodesServeThroughAnyNodeAndWithoutQuorum(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3)
	v := deploy(t, c, "echo", "echo", wire.FunctionSpec{Idempotent: true})
	ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
	defer cancel()
	for _, n := range c.Nodes {
		one := c.Client(n)
		defer one.Close()
		if _, err := one.Invoke(ctx, &client.Call{Function: "echo", Body: []byte("x")}); err != nil {
			t.Fatalf("through %s: %v", n.Config.Name, err)
		}
	}
	for _, n := range c.Nodes {
		nodetest.AwaitCode(t, v, n.Config.DataDir)
	}
	// With two of three nodes down, known functions run and deploys are rejected.
	leader := c.Leader()
	var last *nodetest.Node
	for _, n := range c.Nodes {
		if n != leader {
			last = n
		}
	}
	for _, n := range c.Nodes {
		if n != last {
			n.Stop()
		}
	}
	alone := c.Client(last)
	defer alone.Close()
	reply, err := alone.Invoke(ctx, &client.Call{Function: "echo", Body: []byte("alone")})
	if err != nil || string(reply.Body) != "alone" {
		t.Fatalf("without quorum: %v %v", reply, err)
	}
	short, cancel2 := context.WithTimeout(ctx, 4*time.Second) // what it says in the end is tested in e2e
	defer cancel2()
	_, err = alone.PutAlias(short, "default", "echo", "x", wire.AliasChange{Version: 1}, 0)
	if err == nil {
		t.Fatal("a write succeeded without a quorum")
	}
}

func TestEveryNodeSeesAWriteOnceItReturns(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3)
	for _, through := range c.Nodes {
		cfg, warned := client.DefaultConfig(), false
		cfg.Addresses, cfg.Token, cfg.Warn = []string{through.APIAddr().String()}, c.Token, func(string) { warned = true }
		cl, err := client.New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		testenv.Until(t, "gossip knows all nodes", func() bool {
			return !slices.ContainsFunc(through.Cluster().Peers(), func(p cluster.Peer) bool { return !p.Alive })
		})
		version := nodetest.Deploy(t, cl, "f", filepath.Join(functions, "echo"), wire.FunctionSpec{})
		for _, n := range c.Nodes {
			if f := n.Cluster().View().Function("default", "f"); !warned && (f == nil || uint64(f.Alias(state.Live).Version) != version.Number) {
				t.Errorf("after a deploy through %s, %s does not run version %d", through.Config.Name, n.Config.Name, version.Number)
			}
		}
	}
}
