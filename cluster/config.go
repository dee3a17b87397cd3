package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/gossip"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/errdefs"
)

// Config configures a cluster node. Start from DefaultConfig.
type Config struct {
	// DataDir holds the node's identity, keys, Raft log and copy of the state. Only one
	// process can use it at a time. A machine that loses it must join as a new node.
	// Required.
	DataDir string
	// Name is a display name, not an identifier.
	Name string
	// Peer is the port for authenticated node-to-node traffic. Gossip is the port for
	// gossip.
	Peer, Gossip Endpoint
	// Seeds are gossip addresses of other members, for when all stored ones are out of date.
	Seeds []string
	// APIAdvertise is the host:port of this node's HTTP API. The cluster only publishes
	// it.
	APIAdvertise string
	// Info describes this machine's capabilities.
	Info NodeInfo
	// AdminToken returns the secret of the first API token, given the hash of the new CA. Init
	// and Restore call it before the cluster exists. If it is nil, they generate a secret.
	AdminToken func(caHash string) (string, error)
	// NewID is the ID of the cluster that Init or Restore creates. If it is empty, they generate one.
	NewID state.ClusterID
	// BlobStore is where the caller of Restore has put the blobs. Nil means the node's disk.
	BlobStore *clusterpb.BlobStore

	// OnWarm, if set, is called for every change to another node's warm set. OnPeers is
	// called with all peers when any of them changes. Each is called from a single
	// goroutine and must return quickly.
	OnWarm  func(node state.NodeID, function uint64, warm bool)
	OnPeers func([]Peer)
	// CheckRanges checks the settings of each new version while this node leads. It may be nil.
	CheckRanges func(*clusterpb.VersionConfig) error
	// OnBadJoin, if set, is told of a machine that presents an unknown join token. It must not block.
	OnBadJoin func(*clusterpb.Member)
	// Exit terminates the process after an unrecoverable disk failure; see package
	// raftgroup. It is called at most once. Required by Open.
	Exit func(reason error)

	// Dial connects to peer ports, and Listen and ListenGossip bind this node's ports. Nil
	// means the real network. Tests use them to simulate one.
	Dial         func(ctx context.Context, address string) (net.Conn, error)
	Listen       func(address string) (net.Listener, error)
	ListenGossip gossip.ListenFunc

	Timings Timings
	Limits  raftgroup.Limits
	Disk    raftlog.DiskConfig
	Clock   clock.Clock
	Logger  zerolog.Logger
	// Registerer registers the metrics. It may be nil.
	Registerer prometheus.Registerer
}

// Endpoint holds the bind and advertise addresses of a port.
type Endpoint struct {
	// Bind is the address to listen on, host:port; port 0 picks one.
	Bind string
	// Advertise is the address that peers dial. A missing or zero port means the bound
	// port. Empty means the bound host, which must then not be a wildcard.
	Advertise string
}

// Listen binds the TCP port. Unlike [net.Listen], it never turns "[::]" into an IPv4 socket.
func (e Endpoint) Listen() (net.Listener, error) {
	address, err := net.ResolveTCPAddr("tcp", e.Bind)
	if err != nil {
		return nil, err
	}
	return net.ListenTCP("tcp", address)
}

// listenPeer binds the peer port.
func (c *Config) listenPeer() (net.Listener, error) {
	if c.Listen != nil {
		return c.Listen(c.Peer.Bind)
	}
	return c.Peer.Listen()
}

// dial opens a TCP connection to a peer port.
func (c *Config) dial(ctx context.Context, address string) (net.Conn, error) {
	if c.Dial != nil {
		return c.Dial(ctx, address)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// dialTLS connects to a peer port without this node's certificate.
func (c *Config) dialTLS(ctx context.Context, address string, config *tls.Config) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timings.RPC)
	defer cancel()
	raw, err := c.dial(ctx, address)
	if err != nil {
		return nil, err
	}
	conn := tls.Client(raw, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, errors.Join(err, raw.Close())
	}
	return conn, nil
}

// NodeInfo describes the capabilities of a machine that matter for placement.
type NodeInfo struct {
	OS, Arch     string
	CPUs         int
	MemoryBytes  uint64
	Runtimes     []string
	Versions     map[string]string
	SandboxLevel int
	// Network and Addresses are described in state.Member.
	Network   clusterpb.NetworkMode
	Addresses []string
	// Labels and NeverVote count only when the node joins; see state.Member.
	Labels    map[string]string
	NeverVote bool
}

// Timings holds the cluster's intervals and timeouts.
type Timings struct {
	Raft   raftgroup.Timings
	Gossip gossip.Timings
	// Retry is the initial backoff between attempts to reach a leader or peer. It
	// doubles up to RetryMax.
	Retry, RetryMax time.Duration
	// RPC is the timeout of a non-blocking request between nodes.
	RPC time.Duration
	// Propose is the timeout of Propose and Consistent if the caller's context has no
	// deadline.
	Propose time.Duration
	// Idle is the heartbeat interval of an idle feed. An observer switches sources
	// after three missed heartbeats.
	Idle time.Duration
	// Reconcile is how often the leader reconciles roles, CA keys and the feature
	// level.
	Reconcile time.Duration
	// Clock is how often clocks are compared.
	Clock time.Duration
	// Renew is how often the node checks whether its certificate needs renewal.
	Renew time.Duration
	// LeaveTimeout limits each step of a graceful shutdown.
	LeaveTimeout time.Duration
	// Depart is how long a stopping ephemeral node tries to remove itself.
	Depart time.Duration
	// Vanished is how long an ephemeral node may be away before the leader removes it.
	Vanished time.Duration
	// Rekey is how long the gossip key stays in use after an ephemeral node has departed.
	Rekey time.Duration
}

// DefaultTimings returns timings for real networks.
func DefaultTimings() Timings {
	return Timings{
		Raft:         raftgroup.DefaultTimings(),
		Gossip:       gossip.DefaultTimings(),
		Retry:        100 * time.Millisecond,
		RetryMax:     3 * time.Second,
		RPC:          5 * time.Second,
		Propose:      8 * time.Second,
		Idle:         5 * time.Second,
		Reconcile:    5 * time.Second,
		Clock:        30 * time.Second,
		Renew:        time.Hour,
		LeaveTimeout: 2 * time.Second,
		Depart:       2 * time.Second,
		Vanished:     3 * time.Minute,
		Rekey:        time.Minute,
	}
}

// FastTimings are for tests and for nodes that share one machine. They shorten the waits
// between steps, so a cluster of three forms within seconds. They keep the deadlines of
// dials, RPCs and health checks, which a busy machine would otherwise miss.
func FastTimings() Timings {
	t := DefaultTimings()
	// Nodes that share a machine stall each other, which must not depose a leader.
	t.Raft.Heartbeat = time.Second
	t.Raft.Election = time.Second
	t.Raft.Lease = time.Second
	t.Raft.Reconcile = 200 * time.Millisecond
	t.Raft.Leaderless = time.Minute
	t.Raft.Stable = 300 * time.Millisecond
	t.Raft.Replace = 5 * time.Second
	t.Raft.Scrub = 2 * time.Second
	t.Gossip.Probe = 500 * time.Millisecond
	t.Gossip.ProbeTimeout = 400 * time.Millisecond
	t.Gossip.PushPull = 2 * time.Second
	t.Gossip.Gossip = 100 * time.Millisecond
	t.Gossip.Rejoin = time.Second
	t.Retry = 20 * time.Millisecond
	t.RetryMax = 500 * time.Millisecond
	t.Idle = time.Second
	t.Reconcile = 300 * time.Millisecond
	t.Clock = time.Second
	t.LeaveTimeout = 500 * time.Millisecond
	t.Depart = t.RPC
	t.Vanished = 10 * time.Second
	t.Rekey = 5 * time.Second
	return t
}

// DefaultConfig returns a configuration that lacks only the required fields.
func DefaultConfig() Config {
	return Config{
		Peer:    Endpoint{Bind: ":7071"},
		Gossip:  Endpoint{Bind: ":7072"},
		Timings: DefaultTimings(),
		Limits:  raftgroup.DefaultLimits(),
		Disk:    raftlog.DefaultDisk(),
		Clock:   clock.System{},
		Logger:  zerolog.Nop(),
	}
}

// Validate returns an error that lists every invalid field.
func (c *Config) Validate() error {
	var errs errdefs.Problems
	errs.Check(c.DataDir != "", "DataDir is empty")
	errs.Check(c.Clock != nil, "Clock is nil")
	_, _, err := net.SplitHostPort(c.Peer.Bind)
	errs.Check(err == nil, "Peer.Bind: %w", err)
	_, _, err = net.SplitHostPort(c.Gossip.Bind)
	errs.Check(err == nil, "Gossip.Bind: %w", err)
	errs.AtLeast(time.Nanosecond, c.Timings)
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("cluster config: %w", err)
	}
	return nil
}
