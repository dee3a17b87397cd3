package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/internal/clock"
)

// Config configures a Broker. All fields are required.
type Config struct {
	// Group configures the Raft group, except for the state machine. See Tune.
	Group raftgroup.Config
	// Policy returns the policy for a queue or stream. The leader calls it frequently,
	// so it must not block.
	Policy func(name string) events.Policy
	// ShouldBootstrap reports whether this node should bootstrap the group. It blocks
	// until that is decided or ctx is done.
	ShouldBootstrap func(ctx context.Context) (bool, error)
	// Live returns the nodes that may hold leases. A new leader waits to hear from
	// them.
	Live func() []string
	// Dial returns a connection to another node. An error means that nothing was sent.
	Dial func(ctx context.Context, node string) (*grpc.ClientConn, error)
	// Caller returns the calling node in a gRPC handler.
	Caller func(ctx context.Context) string
	Clock  clock.Clock
}

// validate reports all missing fields. The group validates its own configuration.
func (c *Config) validate() error {
	var errs []error
	for name, missing := range map[string]bool{
		"Policy": c.Policy == nil, "ShouldBootstrap": c.ShouldBootstrap == nil, "Live": c.Live == nil, "Dial": c.Dial == nil,
		"Caller": c.Caller == nil, "Clock": c.Clock == nil,
	} {
		if missing {
			errs = append(errs, fmt.Errorf("field %s is nil", name))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("events config: %w", err)
	}
	return nil
}

// Tune adjusts a group for the events workload: large, frequent entries, and fewer
// heartbeats to keep idle nodes cheap. Replacing a dead leader can take up to five
// heartbeat timeouts, or three seconds.
func Tune(g *raftgroup.Config) {
	g.SegmentedLog = true
	g.Limits = raftgroup.Limits{
		Proposals: 64, Reads: 4096,
		EntryBytes: batchBytes + maxTxnBytes + 64<<10,
		CacheBytes: 8 << 20,
		// The state is already on disk, so a snapshot only truncates the log.
		SnapshotEntries: 8192, SnapshotBytes: 64 << 20,
		TrailingEntries: 4096, TrailingBytes: 32 << 20,
	}
	g.Timings.Heartbeat = max(g.Timings.Heartbeat, min(2*g.Timings.Heartbeat, 600*time.Millisecond))
	g.Timings.Election = max(g.Timings.Election, g.Timings.Heartbeat)
}
