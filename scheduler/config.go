package scheduler

import (
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/errdefs"
)

// Config configures a Scheduler. Every field except Self has a default.
type Config struct {
	// Self is this node's ID.
	Self state.NodeID

	// Seed makes random choices reproducible in tests and simulations. Nodes need
	// different seeds to avoid herding. Zero derives one from Self.
	Seed uint64

	// Forwards limits how often a call is forwarded. With 1, calls are rejected while
	// other nodes have room; more than 2 costs more than it gains. Default 2.
	Forwards int

	// MaxRefusals is how many overloaded nodes may refuse a call before the next one
	// must accept it. A low value queues calls while slots are free elsewhere, and a
	// high one delays short calls. Default 10.
	MaxRefusals int

	// Epsilon lets a node's load reach (1+Epsilon) times the mean before the search
	// widens. A low value spreads functions and causes more cold starts, and a high one
	// tolerates hot spots. Default 0.25.
	Epsilon float64

	// Noise is the relative jitter added to each estimate to avoid herding. Default
	// 0.1.
	Noise float64

	// HopCost is the latency of forwarding a call to another node. Default 100µs.
	HopCost time.Duration

	// Rings lets the schedulers in a simulation share hash rings. If it is nil, the
	// scheduler builds its own.
	Rings *Rings

	// FunctionsMax limits the versions tracked. The least recently used are evicted.
	// Default 65,536.
	FunctionsMax int
}

// DefaultConfig returns the defaults. The caller must set Self.
func DefaultConfig() Config {
	return Config{
		Forwards:     2,
		MaxRefusals:  10,
		Epsilon:      0.25,
		Noise:        0.1,
		HopCost:      100 * time.Microsecond,
		FunctionsMax: 1 << 16,
	}
}

// Validate reports every field that is missing or out of range.
func (c *Config) Validate() error {
	var errs errdefs.Problems
	errs.Check(c.Self != "", "Self: empty")
	errs.Check(c.Forwards >= 0, "Forwards: %d is negative", c.Forwards)
	errs.Check(c.MaxRefusals >= 0, "MaxRefusals: %d is negative", c.MaxRefusals)
	errs.Check(c.Epsilon > 0, "Epsilon: %v is not positive", c.Epsilon)
	errs.Check(c.Noise >= 0 && c.Noise < 1, "Noise: %v is not in [0,1)", c.Noise)
	errs.Check(c.HopCost >= 0, "HopCost: %v is negative", c.HopCost)
	errs.Check(c.FunctionsMax >= shardCount, "FunctionsMax: %d is less than %d", c.FunctionsMax, shardCount)
	return errs.Err()
}
