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

// Config is what Open needs. All fields are required.
type Config struct {
	// Group is the configuration of the events group, but for the state. See Tune.
	Group raftgroup.Config
	// Policy tells how a queue is handed out, and how long a stream is kept. It is called
	// on the leader, often, and must not block.
	Policy func(name string) events.Policy
	// Founds reports whether this node founds the group. It blocks until that is decided
	// or ctx ends.
	Founds func(ctx context.Context) (bool, error)
	// Live returns the nodes that a new leader waits for, because they may have messages at
	// work.
	Live func() []string
	// Reach connects to another node. After an error nothing was sent.
	Reach func(ctx context.Context, node string) (*grpc.ClientConn, error)
	// Caller returns the node that calls a gRPC handler.
	Caller func(ctx context.Context) string
	Clock  clock.Clock
}

// validate reports every problem; the group's are its own.
func (c *Config) validate() error {
	var errs []error
	for name, missing := range map[string]bool{
		"Policy": c.Policy == nil, "Founds": c.Founds == nil, "Live": c.Live == nil, "Reach": c.Reach == nil,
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

// Tune sets a group's limits and timings to what events need: large and frequent entries,
// and fewer heartbeats, because an idle node should cost nothing. The others may take up to
// five heartbeat timeouts to replace a dead leader, which is three seconds.
func Tune(g *raftgroup.Config) {
	g.SegmentedLog = true
	g.Limits = raftgroup.Limits{
		Proposals: 64, Reads: 4096,
		EntryBytes: batchBytes + txnBytes + 64<<10,
		CacheBytes: 8 << 20,
		// The state is on disk, so a snapshot costs nothing but the end of old entries.
		SnapshotEntries: 8192, SnapshotBytes: 64 << 20,
		TrailingEntries: 4096, TrailingBytes: 32 << 20,
	}
	g.Timings.Heartbeat = max(g.Timings.Heartbeat, min(2*g.Timings.Heartbeat, 600*time.Millisecond))
	g.Timings.Election = max(g.Timings.Election, g.Timings.Heartbeat)
}
