package broker_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clustertest"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/broker"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/test/testenv"
	"github.com/covey-dev/covey/test/testenv/leak"
)

func TestMain(m *testing.M) { os.Exit(leak.RunMain(m)) }

// testCluster is a cluster with a broker on each node.
type testCluster struct {
	*clustertest.Fleet
	t testing.TB
	clusterOptions

	mu      sync.Mutex
	brokers map[state.NodeID]*member // from each node's latest start
}

// clusterOptions configures a testCluster.
type clusterOptions struct {
	policy func(name string) events.Policy
	// stableLeader prevents spurious elections on a busy machine.
	stableLeader bool
	// tune, if set, adjusts the nodes.
	tune func(*cluster.Config)
	// backup, if set, is restored on the first node.
	backup io.Reader
}

// member is a running broker.
type member struct {
	*broker.Broker
	stop context.CancelFunc
	done chan struct{} // closed when Run has returned
}

// newTestCluster starts n nodes and waits for the events group to reach full size.
func newTestCluster(t testing.TB, n int, p clusterOptions) *testCluster {
	t.Helper()
	testenv.Nodes(t, n)
	var options []clustertest.Option
	if p.tune != nil {
		options = append(options, clustertest.Tune(p.tune))
	}
	f := &testCluster{Fleet: clustertest.New(t, options...), t: t, clusterOptions: p, brokers: make(map[state.NodeID]*member)}
	f.OnOpen(f.open)
	// Cleanups run in reverse order, so the brokers close before the nodes.
	t.Cleanup(func() {
		for _, node := range f.Up() {
			f.closeBroker(node)
		}
	})
	f.Bootstrap()
	f.grow(n)
	return f
}

// grow adds nodes until there are n.
func (c *testCluster) grow(n int) {
	c.t.Helper()
	for len(c.Nodes()) < n {
		c.Join()
	}
	c.awaitVoters(map[bool]int{true: 3, false: 1}[n >= 3])
}

// awaitVoters waits until the events group has a leader and want voters.
func (c *testCluster) awaitVoters(want int) {
	c.t.Helper()
	testenv.Eventually(c.t, "settle the events group", func() error {
		voters := 0
		for _, node := range c.Up() {
			votes := c.broker(node).Role() == raftgroup.Voter
			if votes != slices.Contains(c.Voters(), node) {
				return fmt.Errorf("node %d votes in only one group", node.Number)
			}
			if votes {
				voters++
			}
		}
		if voters != want {
			return fmt.Errorf("there are %d voters, want %d", voters, want)
		}
		_, err := c.leader()
		return err
	})
}

// open opens a node's broker before the node runs.
func (c *testCluster) open(cl *cluster.Cluster) {
	cfg := broker.Config{
		Group: cl.GroupConfig("events"), Policy: c.policy, ShouldBootstrap: cl.BootstrapsEvents, Clock: clock.System{},
		RequireFeatures: cl.RequireFeatures,
		Live: func() (live []string) {
			for _, p := range cl.Peers() {
				if p.Alive {
					live = append(live, string(p.ID))
				}
			}
			return live
		},
		Dial: func(ctx context.Context, node string) (*grpc.ClientConn, error) {
			return cl.ReadyConn(ctx, state.NodeID(node))
		},
		Caller: func(ctx context.Context) string {
			id, _ := cluster.PeerID(ctx)
			return string(id)
		},
	}
	broker.Tune(&cfg.Group)
	if c.stableLeader {
		g := &cfg.Group.Timings
		g.Heartbeat, g.Election, g.Lease = 3*time.Second, 3*time.Second, 3*time.Second
	}
	if c.backup != nil {
		if err := restore(cfg.Group.Dir, c.backup); err != nil {
			c.t.Error(err)
		}
		c.backup = nil
	}
	p, err := broker.Open(cfg)
	if err != nil {
		c.t.Errorf("open broker: %v", err)
		return
	}
	p.Register(cl)
	ctx, stop := context.WithCancel(context.Background())
	m := &member{Broker: p, stop: stop, done: make(chan struct{})}
	c.mu.Lock()
	c.brokers[cl.ID()] = m
	c.mu.Unlock()
	// Exits on stop or Close.
	go func() {
		defer close(m.done)
		if err := p.Run(ctx); err != nil && !errors.Is(err, context.Canceled) {
			c.t.Errorf("run broker: %v", err)
		}
	}()
}

func (c *testCluster) broker(n *clustertest.Node) *member {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.brokers[n.Cluster().ID()]
}

// closeBroker closes a node's broker without transferring leadership.
func (c *testCluster) closeBroker(n *clustertest.Node) {
	m := c.broker(n)
	if err := m.Close(); err != nil {
		c.t.Errorf("close broker: %v", err)
	}
	m.stop()
	<-m.done
}

// kill simulates kill -9 on a node.
func (c *testCluster) kill(n *clustertest.Node) {
	c.closeBroker(n)
	n.Kill()
}

// leader returns the node that leads the events group.
func (c *testCluster) leader() (*clustertest.Node, error) {
	for _, n := range c.Up() {
		if c.broker(n).Leader() == string(n.Cluster().ID()) {
			return n, nil
		}
	}
	return nil, errors.New("the events group has no leader")
}

// policiesChanged notifies all brokers.
func (c *testCluster) policiesChanged() {
	for _, n := range c.Up() {
		c.broker(n).PoliciesChanged()
	}
}
