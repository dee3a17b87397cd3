package broker_test

import (
	"context"
	"errors"
	"fmt"
	"io"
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
	"github.com/covey-dev/covey/internal/testenv"
)

func TestMain(m *testing.M) { clustertest.RunMain(m) }

// fleet is a cluster whose nodes have an event plane.
type fleet struct {
	*clustertest.Fleet
	t testing.TB
	plan

	mu     sync.Mutex
	planes map[state.NodeID]*member // of each node's newest start
}

// plan says what a fleet is like.
type plan struct {
	policy func(name string) events.Policy
	// calm leaves the leadership alone, however busy the machine is.
	calm bool
	// backup is what the first node begins with, if it is set.
	backup io.Reader
}

// member is a running plane.
type member struct {
	*broker.Broker
	stop context.CancelFunc
	done chan struct{} // closed when Run has returned
}

// newFleet starts n nodes and waits until the events group has as many members as it
// should.
func newFleet(t testing.TB, n int, p plan) *fleet {
	t.Helper()
	f := &fleet{Fleet: clustertest.New(t), t: t, plan: p, planes: make(map[state.NodeID]*member)}
	f.OnOpen(f.open)
	// Before the clusters are closed, which was registered earlier.
	t.Cleanup(func() {
		for _, node := range f.Up() {
			f.end(node)
		}
	})
	f.Found()
	f.grow(n)
	return f
}

// grow adds nodes until there are n.
func (f *fleet) grow(n int) {
	f.t.Helper()
	for len(f.Nodes()) < n {
		f.Join()
	}
	f.awaitVoters(map[bool]int{true: 3, false: 1}[n >= 3])
}

// awaitVoters waits until the events group has so many voters, and a leader.
func (f *fleet) awaitVoters(want int) {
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

// open is called with each cluster before it runs.
func (f *fleet) open(c *cluster.Cluster) {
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
			return c.Reach(ctx, state.NodeID(node))
		},
		Caller: func(ctx context.Context) string {
			id, _ := cluster.PeerID(ctx)
			return string(id)
		},
	}
	broker.Tune(&cfg.Group)
	if f.calm {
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
		f.t.Errorf("open the event plane: %v", err)
		return
	}
	p.Register(c)
	ctx, stop := context.WithCancel(context.Background())
	m := &member{Broker: p, stop: stop, done: make(chan struct{})}
	f.mu.Lock()
	f.planes[c.ID()] = m
	f.mu.Unlock()
	// Ends with stop or with Close.
	go func() {
		defer close(m.done)
		if err := p.Run(ctx); err != nil && !errors.Is(err, context.Canceled) {
			f.t.Errorf("run the event plane: %v", err)
		}
	}()
}

func (f *fleet) broker(n *clustertest.Node) *member {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.planes[n.Cluster().ID()]
}

// end closes a node's plane without telling anybody.
func (f *fleet) end(n *clustertest.Node) {
	m := f.broker(n)
	if err := m.Close(); err != nil {
		f.t.Errorf("close the event plane: %v", err)
	}
	m.stop()
	<-m.done
}

// kill ends a node like kill -9.
func (f *fleet) kill(n *clustertest.Node) {
	f.end(n)
	n.Kill()
}

// leader returns the node that leads the events group.
func (f *fleet) leader() (*clustertest.Node, error) {
	for _, n := range f.Up() {
		if f.broker(n).Leader() == string(n.Cluster().ID()) {
			return n, nil
		}
	}
	return nil, errors.New("nobody leads the events group")
}

// policiesChanged tells all planes.
func (f *fleet) policiesChanged() {
	for _, n := range f.Up() {
		f.broker(n).PoliciesChanged()
	}
}
