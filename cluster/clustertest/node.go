package clustertest

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/test/testenv"
)

// Node is one machine in a fleet: a data directory and, while running, a daemon.
type Node struct {
	// Number is the node's zero-based index in the fleet.
	Number int
	// Clock is the node's clock. Tests can skew it.
	Clock *clock.Skewed

	fleet *Fleet
	dir   string
	link  *link

	mu      sync.Mutex
	cluster *cluster.Cluster
	stop    context.CancelFunc
	done    chan struct{}
	err     error     // Result of Run; set before done is closed.
	exited  error     // The argument to Exit.
	ports   [2]string // Peer and gossip addresses of the last start.
}

// Dir returns the data directory.
func (n *Node) Dir() string { return n.dir }

// Config returns the configuration of the next start.
func (n *Node) Config() cluster.Config {
	cfg := cluster.DefaultConfig()
	cfg.DataDir = n.dir
	cfg.Name = "node-" + string(rune('a'+n.Number%26))
	network := n.fleet.net
	n.mu.Lock()
	if n.fleet.newPorts || n.ports[0] == "" {
		n.ports = [2]string{network.address(n.fleet.t), network.address(n.fleet.t)}
	}
	cfg.Peer.Bind = n.ports[0]
	cfg.Gossip.Bind = n.ports[1]
	n.mu.Unlock()
	if network.memory != nil {
		cfg.Listen = network.memory.Listen
		cfg.ListenGossip = network.gossip.Listen
	}
	cfg.APIAdvertise = "127.0.0.1:1"
	cfg.Info = cluster.NodeInfo{
		OS: runtime.GOOS, Arch: runtime.GOARCH, CPUs: 2, MemoryBytes: 1 << 30, Runtimes: []string{"go"},
	}
	cfg.Timings = cluster.FastTimings()
	// Tests share one disk and may stall each other.
	cfg.Disk.Reserve = 0
	cfg.Disk.Low = 0
	cfg.Disk.StallMax = time.Minute
	cfg.Clock = n.Clock
	cfg.Logger = n.fleet.log.With().Int("number", n.Number).Logger()
	cfg.Dial = n.link.dial
	cfg.Exit = func(reason error) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.exited = reason
	}
	n.fleet.tune(&cfg)
	return cfg
}

// Start opens and runs the node.
func (n *Node) Start() {
	n.fleet.t.Helper()
	if err := n.TryStart(); err != nil {
		n.fleet.t.Fatalf("start node %d: %v", n.Number, err)
	}
}

// TryStart is like Start but returns the error.
func (n *Node) TryStart() error {
	c, err := cluster.Open(n.Config())
	if err != nil {
		return err
	}
	if n.fleet.onOpen != nil {
		n.fleet.onOpen(c)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan struct{})
	n.cluster = c
	n.stop = stop
	n.done = done
	n.err = nil
	n.link.listen(c.PeerAddress())
	// Stop and Kill wait for this goroutine.
	go func() {
		defer close(done)
		n.err = c.Run(ctx)
	}()
	return nil
}

// AwaitReady waits until the node has the state of its cluster.
func (n *Node) AwaitReady() {
	n.fleet.t.Helper()
	c := n.Cluster()
	select {
	case <-c.Ready():
	case <-n.Done():
		n.fleet.t.Fatalf("node %d exited: %v", n.Number, n.err)
	case <-time.After(time.Minute):
		n.fleet.t.Fatalf("node %d is not ready: leader %q, peers %+v", n.Number, c.Leader(), c.Peers())
	}
}

// Cluster returns the node's Cluster, or nil before the first start.
func (n *Node) Cluster() *cluster.Cluster {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.cluster
}

// Running reports whether the node has been started and not stopped.
func (n *Node) Running() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.stop != nil
}

// Done is closed when Run has returned.
func (n *Node) Done() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.done
}

// Err waits for Run to return, and returns its error.
func (n *Node) Err() error {
	select {
	case <-n.Done():
		return n.err
	case <-time.After(testenv.Timeout):
		return errors.New("node is still running")
	}
}

// Stop shuts the node down gracefully.
func (n *Node) Stop() { n.shutdown(true) }

// Kill stops the node without notifying its peers, approximating kill -9.
func (n *Node) Kill() { n.shutdown(false) }

func (n *Node) shutdown(graceful bool) {
	n.mu.Lock()
	c := n.cluster
	stop := n.stop
	done := n.done
	n.stop = nil
	n.mu.Unlock()
	if stop == nil {
		return
	}
	if graceful {
		stop()
		<-done
	}
	_ = c.Close()
	stop()
	<-done
}
