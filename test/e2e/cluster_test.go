package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	corenode "github.com/covey-dev/covey/node"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/e2e/ledger"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// formTime bounds cluster formation. A node is promoted after ten stable seconds,
// checked every five.
const formTime = 90 * time.Second

// cluster is a set of joined nodes.
type cluster struct {
	t     testing.TB
	nodes []*node
	token string
}

// newCluster bootstraps a cluster of n nodes. It does not wait for promotions.
func newCluster(t testing.TB, n int) *cluster {
	t.Helper()
	return newClusterWith(t, n, func(int) []string { return nil })
}

// newClusterWith is newCluster with further flags for each node, by its index.
func newClusterWith(t testing.TB, n int, flags func(i int) []string) *cluster {
	t.Helper()
	testenv.Nodes(t, n)
	c := &cluster{t: t}
	first := newNode(t, "node-1")
	c.nodes = append(c.nodes, first)
	first.start(append(flags(0), "--init")...)
	c.token = adminToken(t, first)
	if n == 1 {
		return c
	}
	join := c.joinToken()
	started := make([]*process, 0, n)
	for i := 2; i <= n; i++ {
		next := newNode(t, fmt.Sprintf("node-%d", i))
		c.nodes = append(c.nodes, next)
		started = append(started, next.launch(append(flags(i-1), "--join", join)...))
	}
	for i, p := range started {
		c.nodes[i+1].awaitReady(p)
	}
	return c
}

func adminToken(t testing.TB, n *node) string {
	t.Helper()
	token, err := corenode.ReadAdminToken(n.dir)
	if err != nil {
		t.Fatal(err)
	}
	return token
}

// joinToken creates a join token with the CLI.
func (c *cluster) joinToken() string {
	c.t.Helper()
	args := []string{"token", "create", "--kind", "join", "--uses", "99", "--data-dir", c.nodes[0].dir}
	out, err := covey(args...)
	if err != nil { // the node may have lost its vote, and root its right to write
		out = c.covey(append(args, "--token-file", filepath.Join(c.nodes[0].dir, corenode.AdminTokenFile))...)
	}
	return strings.TrimSpace(out)
}

// covey runs a CLI command and returns its output.
func (c *cluster) covey(args ...string) string {
	c.t.Helper()
	out, err := covey(args...)
	if err != nil {
		c.t.Fatal(err)
	}
	return out
}

// covey runs one command with a timeout. Errors include its output.
func covey(args ...string) (stdout string, err error) { return run(coveyBin, args...) }

// run is covey with another program.
func run(program string, args ...string) (stdout string, err error) {
	// A deploy may install packages, compile a module or unpack an image.
	ctx, cancel := context.WithTimeout(context.Background(), 3*testenv.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = environment()
	var out, errOut bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errOut
	if err := cmd.Run(); err != nil {
		return out.String(), fmt.Errorf("covey %s: %w\n%s%s", strings.Join(args, " "), err, out.String(), errOut.String())
	}
	return out.String(), nil
}

// client returns an admin client for the given nodes, or for all nodes by default.
func (c *cluster) client(nodes ...*node) *client.Client {
	c.t.Helper()
	return c.clientWith(client.DefaultConfig(), nodes...)
}

// once returns a client that never retries.
func (c *cluster) once(nodes ...*node) *client.Client {
	c.t.Helper()
	cfg := client.DefaultConfig()
	cfg.MaxAttempts = 1
	cfg.DialTimeout = testenv.Timeout // on loopback, a dial is late only if this process got no CPU
	return c.clientWith(cfg, nodes...)
}

func (c *cluster) clientWith(cfg client.Config, nodes ...*node) *client.Client {
	c.t.Helper()
	if len(nodes) == 0 {
		nodes = c.nodes
	}
	cfg.Token = c.token
	for _, n := range nodes {
		address := n.api
		if n.front != nil {
			address = n.url()
			cfg.Roots = frontTLS().RootCAs
		}
		cfg.Addresses = append(cfg.Addresses, address)
	}
	cl, err := client.New(cfg)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(cl.Close)
	return cl
}

// deploy deploys the ledger function through the given nodes, all if none.
func (c *cluster) deploy(name string, spec wire.FunctionSpec, nodes ...*node) *wire.Version {
	c.t.Helper()
	return nodetest.Deploy(c.t, c.client(nodes...), name, functionBin, spec)
}

// status fetches a node's status, with a timeout.
func (c *cluster) status(n *node) (*wire.Status, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return c.once(n).Status(ctx)
}

// list fetches the node list from one node, with a timeout.
func (c *cluster) list(n *node) ([]wire.NodeStatus, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return c.once(n).Nodes(ctx)
}

// id returns the node's ID, which is cached after the first call.
func (c *cluster) id(n *node) string {
	c.t.Helper()
	n.mu.Lock()
	id := n.id
	n.mu.Unlock()
	if id != "" {
		return id
	}
	await(c.t, 15*time.Second, "id of "+n.name, func() error {
		s, err := c.status(n)
		if err == nil {
			id = s.Node
		}
		return err
	})
	n.mu.Lock()
	defer n.mu.Unlock()
	n.id = id
	return id
}

// awaitHealthy waits until every running node sees all other running nodes, a quorum,
// and in both Raft groups a leader and the given number of voters.
func (c *cluster) awaitHealthy(voters int, most time.Duration) {
	c.t.Helper()
	await(c.t, most, "cluster is whole", func() error {
		up := c.up()
		var id string
		for _, n := range up {
			s, err := c.status(n)
			if err != nil {
				return err
			}
			if id == "" {
				id = s.ClusterID
			}
			if s.ClusterID != id {
				return fmt.Errorf("%s is in cluster %s, others in %s", n.name, s.ClusterID, id)
			}
			if !s.Quorum || s.Leader == "" || s.Voters != voters || s.Alive < len(up) {
				return fmt.Errorf("%s sees %d voters, %d of %d alive, leader %q, quorum %v", n.name, s.Voters, s.Alive, len(up), s.Leader, s.Quorum)
			}
			if err := nodetest.CheckVoters(s, voters); err != nil {
				return fmt.Errorf("%s: %w", n.name, err)
			}
		}
		return nil
	})
}

// up returns the running nodes.
func (c *cluster) up() []*node {
	var up []*node
	for _, n := range c.nodes {
		if n.running() != nil {
			up = append(up, n)
		}
	}
	return up
}

// leader waits until all running nodes agree on the leader.
func (c *cluster) leader() *node {
	c.t.Helper()
	var leader *node
	await(c.t, 30*time.Second, "one leader", func() error {
		var id string
		for _, n := range c.up() {
			s, err := c.status(n)
			if err != nil {
				return err
			}
			if s.Leader == "" || (id != "" && s.Leader != id) {
				return fmt.Errorf("%s says the leader is %q, another %q", n.name, s.Leader, id)
			}
			id = s.Leader
		}
		for _, n := range c.up() {
			if c.id(n) == id {
				leader = n
				return nil
			}
		}
		return fmt.Errorf("leader %s is none of the nodes that run", id)
	})
	return leader
}

// others returns the running nodes except the given ones.
func (c *cluster) others(but ...*node) []*node {
	var rest []*node
next:
	for _, n := range c.up() {
		for _, b := range but {
			if n == b {
				continue next
			}
		}
		rest = append(rest, n)
	}
	return rest
}

// call invokes the ledger function and decodes the response into out, if it is not nil.
func call(ctx context.Context, cl *client.Client, function string, order ledger.Order, out any) (*client.Reply, error) {
	body, err := json.Marshal(order)
	if err != nil {
		return nil, err
	}
	reply, err := cl.Invoke(ctx, &client.Call{Function: function, Body: body})
	if err == nil && out != nil {
		err = json.Unmarshal(reply.Body, out)
	}
	return reply, err
}

// mustCall is like call but has a timeout and fails the test on error.
func mustCall(t testing.TB, cl *client.Client, function string, order ledger.Order, out any) *client.Reply {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	reply, err := call(ctx, cl, function, order, out)
	if err != nil {
		t.Fatalf("invoke %s: %v", function, err)
	}
	return reply
}

// problem returns the cluster's error response, or nil.
func problem(err error) *client.Error {
	e, _ := errors.AsType[*client.Error](err)
	return e
}
