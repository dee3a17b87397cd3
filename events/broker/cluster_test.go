package broker_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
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
	f := &testCluster{Fleet: clustertest.New(t), t: t, clusterOptions: p, brokers: make(map[state.NodeID]*member)}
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
func (f *testCluster) grow(n int) {
	f.t.Helper()
	for len(f.Nodes()) < n {
		f.Join()
	}
	f.awaitVoters(map[bool]int{true: 3, false: 1}[n >= 3])
}

// awaitVoters waits until the events group has a leader and want voters.
func (f *testCluster) awaitVoters(want int) {
	f.t.Helper()
	testenv.Eventually(f.t, "settle the events group", func() error {
		voters := 0
		for _, node := range f.Up() {
			if f.broker(node).Role() == raftgroup.Voter {
				voters++
			}
		}
		if voters != want {
			return fmt.Errorf("there are %d voters, want %d", voters, want)
		}
		_, err := f.leader()
		return err
	})
}

// open opens a node's broker before the node runs.
func (f *testCluster) open(c *cluster.Cluster) {
	cfg := broker.Config{
		Group: c.GroupConfig("events"), Policy: f.policy, ShouldBootstrap: c.BootstrapsEvents, Clock: clock.System{},
		Live: func() (live []string) {
			for _, p := range c.Peers() {
				if p.Alive {
					live = append(live, string(p.ID))
				}
			}
			return live
		},
		Dial: func(ctx context.Context, node string) (*grpc.ClientConn, error) {
			return c.ReadyConn(ctx, state.NodeID(node))
		},
		Caller: func(ctx context.Context) string {
			id, _ := cluster.PeerID(ctx)
			return string(id)
		},
	}
	broker.Tune(&cfg.Group)
	if f.stableLeader {
		g := &cfg.Group.Timings
		g.Heartbeat, g.Election, g.Lease = 3*time.Second, 3*time.Second, 3*time.Second
	}
	if f.backup != nil {
		if err := broker.Restore(cfg.Group.Dir, f.backup); err != nil {
			f.t.Error(err)
		}
		f.backup = nil
	}
	p, err := broker.Open(cfg)
	if err != nil {
		f.t.Errorf("open broker: %v", err)
		return
	}
	p.Register(c)
	ctx, stop := context.WithCancel(context.Background())
	m := &member{Broker: p, stop: stop, done: make(chan struct{})}
	f.mu.Lock()
	f.brokers[c.ID()] = m
	f.mu.Unlock()
	// Exits on stop or Close.
	go func() {
		defer close(m.done)
		if err := p.Run(ctx); err != nil && !errors.Is(err, context.Canceled) {
			f.t.Errorf("run broker: %v", err)
		}
	}()
}

func (f *testCluster) broker(n *clustertest.Node) *member {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.brokers[n.Cluster().ID()]
}

// closeBroker closes a node's broker without transferring leadership.
func (f *testCluster) closeBroker(n *clustertest.Node) {
	m := f.broker(n)
	if err := m.Close(); err != nil {
		f.t.Errorf("close broker: %v", err)
	}
	m.stop()
	<-m.done
}

// kill simulates kill -9 on a node.
func (f *testCluster) kill(n *clustertest.Node) {
	f.closeBroker(n)
	n.Kill()
}

// leader returns the node that leads the events group.
func (f *testCluster) leader() (*clustertest.Node, error) {
	for _, n := range f.Up() {
		if f.broker(n).Leader() == string(n.Cluster().ID()) {
			return n, nil
		}
	}
	return nil, errors.New("the events group has no leader")
}

// policiesChanged notifies all brokers.
func (f *testCluster) policiesChanged() {
	for _, n := range f.Up() {
		f.broker(n).PoliciesChanged()
	}
}
