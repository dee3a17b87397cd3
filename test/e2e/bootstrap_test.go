package e2e

import (
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/e2e/ledger"
)

// TestCommandLineDeploysAndInvokes follows the README's quick start.
func TestCommandLineDeploysAndInvokes(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	dir := c.nodes[0].dir
	c.covey("deploy", "noted", functionBin, "--data-dir", dir, "--set=idempotent=true")
	out := c.covey("invoke", "noted", "-d", `{"op":"note"}`, "--data-dir", dir)
	if !strings.Contains(out, `"function":"noted"`) {
		t.Errorf("invoke printed %q", out)
	}
	if out := c.covey("node", "list", "--data-dir", dir); !strings.Contains(out, "node-1") {
		t.Errorf("nodes printed %q", out)
	}
	if out := c.covey("logs", "noted", "--data-dir", dir); !strings.Contains(out, ledger.LinePrefix) {
		t.Errorf("logs printed %q", out)
	}
	if _, err := covey("invoke", "unknown", "-d", "{}", "--data-dir", dir); err == nil {
		t.Error("an unknown function was invoked")
	}
	c.nodes[0].stop()
}

// A machine that lost its disk is a new node and does not reuse its old ID.
func TestWipedDiskGetsANewID(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2)
	c.deploy("noted", wire.FunctionSpec{})
	second := c.nodes[1]
	old := c.id(second)
	second.kill()
	if err := os.RemoveAll(second.dir); err != nil {
		t.Fatal(err)
	}
	second.id = ""
	second.start("--join", c.joinToken())
	if now := c.id(second); now == old {
		t.Fatalf("the wiped node took its old id %s", old)
	}
	mustCall(t, c.client(second), "noted", ledger.Order{Op: ledger.OpNote}, nil)
	// Removing the old ID retires it.
	c.covey("node", "delete", "--yes", old, "--data-dir", c.nodes[0].dir)
	await(t, 15*time.Second, "old id is gone", func() error {
		nodes, err := c.list(second)
		for _, n := range nodes {
			if n.ID == old {
				return fmt.Errorf("%s is still listed", old)
			}
		}
		return err
	})
}

// A node cannot enter another cluster, either with a token or through its peers.
func TestNodeOfAnotherClusterIsRefused(t *testing.T) {
	t.Parallel()
	a, b := newCluster(t, 1), newCluster(t, 1)
	foreign, before := b.nodes[0], b.id(b.nodes[0])
	foreign.stop()
	foreign.start("--join", a.joinToken()) // unharmed, in its own cluster
	if log := string(tail(foreign.log, 1<<20)); !strings.Contains(log, "ignoring the join token of another cluster") {
		t.Error("it does not say that it has not joined")
	}
	s, err := b.status(foreign)
	if err != nil || s.Node != before || s.ClusterID == mustStatus(t, a).ClusterID {
		t.Errorf("after the refusal: %+v, %v", s, err)
	}
	if nodes, err := a.list(a.nodes[0]); err != nil || len(nodes) != 1 {
		t.Errorf("the other cluster has %d nodes, %v", len(nodes), err)
	}
}

func mustStatus(t *testing.T, c *cluster) *wire.Status {
	t.Helper()
	s, err := c.status(c.up()[0])
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// Both first starts fail at a busy port and are repeated. Then all addresses change.
func TestFailedFirstStartsAndNewAddresses(t *testing.T) {
	t.Parallel()
	a, b := newNode(t, "a"), newNode(t, "b")
	c := &cluster{t: t, nodes: []*node{a, b}}
	retry := func(n *node, flags ...string) {
		busy, err := net.Listen("tcp", "127.0.0.1:0")
		check(t, err)
		defer busy.Close()
		if log := n.refuses(append(flags, "--peer", busy.Addr().String())...); !strings.Contains(log, "in use") {
			t.Fatal(log)
		}
		n.start(flags...)
	}
	retry(a, "--init")
	c.token = adminToken(t, a)
	retry(b, "--join", c.joinToken())
	c.awaitHealthy(1, formTime)
	for _, n := range c.nodes {
		n.kill()
		n.move()
	}
	for _, n := range c.nodes {
		n.start("--seed", a.gossip)
	}
	c.awaitHealthy(1, formTime)
	c.awaitTolerance(b, 0)
}
