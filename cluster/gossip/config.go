package gossip

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/errdefs"
)

// Config configures a gossip instance. Fields without a default are required.
type Config struct {
	// ID and Boot identify this node. Boot increases with every start.
	ID   state.NodeID
	Boot uint64
	// Cluster keeps clusters apart. Key is the first 32-byte AES-256 encryption key; see Gossip.SetKey.
	Cluster state.ClusterID
	Key     []byte
	// Bind is the address to listen on, TCP and UDP; port 0 picks one.
	Bind string
	// Advertise is the address that peers use. Empty means Bind, which must then
	// not be a wildcard.
	Advertise string
	// Meta is the metadata that this node publishes.
	Meta *clusterpb.GossipMeta
	// Admit returns an error to reject a node. It runs under memberlist's lock and must
	// not block.
	Admit func(state.NodeID) error
	// Authentic, if set, reports whether a boot number and metadata come from the node itself.
	// Others are ignored. It runs under memberlist's lock.
	Authentic func(node state.NodeID, boot uint64, meta *clusterpb.GossipMeta) bool
	// Known returns each member's possible gossip addresses, for contacting members
	// that appear to be down.
	Known func() map[state.NodeID][]string
	// Seeds are more gossip addresses to try. The port defaults to this node's.
	Seeds []string
	// OnPeers, if set, is called after peers change, and OnWarm for every change to
	// another node's warm set. Both run on Run's goroutine.
	OnPeers func()
	OnWarm  func(node state.NodeID, function uint64, warm bool)

	Timings Timings
	Logger  zerolog.Logger

	// Listen is nil for the real network. Tests substitute one in memory.
	Listen ListenFunc
}

// ListenFunc opens a transport and returns the bound port.
type ListenFunc func(ctx context.Context, host string, port int, logger *log.Logger) (memberlist.NodeAwareTransport, int, error)

// Timings holds the gossip intervals and timeouts.
type Timings struct {
	// Probe is the failure detection interval. A dead node is detected after about five
	// probes. If it is too low, busy nodes are suspected and idle nodes waste CPU.
	Probe time.Duration
	// ProbeTimeout is how long a probe waits for an acknowledgment.
	ProbeTimeout time.Duration
	// Gossip is the interval between broadcast rounds.
	Gossip time.Duration
	// PushPull is the interval between full state exchanges with a random node.
	PushPull time.Duration
	// Rejoin is the maximum interval between attempts to contact missing members.
	Rejoin time.Duration
	// TCP is the timeout of a TCP exchange.
	TCP time.Duration
}

// DefaultTimings returns timings based on memberlist's LAN defaults.
func DefaultTimings() Timings {
	return Timings{
		Probe:        time.Second,
		ProbeTimeout: 500 * time.Millisecond,
		Gossip:       200 * time.Millisecond,
		PushPull:     30 * time.Second,
		Rejoin:       15 * time.Second,
		TCP:          5 * time.Second,
	}
}

// Validate returns an error that lists every invalid field.
func (c Config) Validate() error {
	var errs errdefs.Problems
	errs.Check(c.ID != "", "gossip config: ID is required")
	errs.Check(c.Boot != 0, "gossip config: Boot is required")
	errs.Check(c.Cluster != "", "gossip config: Cluster is required")
	errs.Check(c.Meta != nil, "gossip config: Meta is required")
	errs.Check(c.Admit != nil, "gossip config: Admit is required")
	errs.Check(c.Known != nil, "gossip config: Known is required")
	errs.Check(len(c.Key) == 32, "gossip config: Key has %d bytes, want 32", len(c.Key))
	if _, _, err := net.SplitHostPort(c.Bind); err != nil {
		errs = append(errs, fmt.Errorf("gossip config: Bind: %w", err))
	}
	t := c.Timings
	if min(t.Probe, t.ProbeTimeout, t.Gossip, t.PushPull, t.Rejoin, t.TCP) <= 0 {
		errs = append(errs, errors.New("gossip config: Timings must all be positive"))
	}
	return errs.Err()
}
