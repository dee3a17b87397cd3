package scheduler

import (
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/errdefs"
)

const (
	// maxForwards limits how often a call is forwarded. With 1, calls are rejected while
	// other nodes have room; more than 2 costs more than it gains.
	maxForwards = 2
	// maxRefusals is how many overloaded nodes may refuse a call before the next one
	// must accept it. A low value queues calls while slots are free elsewhere, and a
	// high one delays short calls.
	maxRefusals = 10
	// hopCost is the latency of forwarding a call to a nearby node.
	hopCost = 100 * time.Microsecond
	// milliCPU is the number of units in a CPU, where a count must be an integer.
	milliCPU = 1000
)

// Config configures a Scheduler. Every field except Self has a default.
type Config struct {
	// Self is this node's ID.
	Self state.NodeID

	// Seed makes random choices reproducible in tests and simulations. Nodes need
	// different seeds to avoid herding. Zero derives one from Self.
	Seed uint64

	// Rings lets the schedulers in a simulation share hash rings. If it is nil, the
	// scheduler builds its own.
	Rings *Rings

	// FunctionsMax limits the versions tracked. The least recently used are evicted.
	// Default 65,536.
	FunctionsMax int
}

// DefaultConfig returns the defaults. The caller must set Self.
func DefaultConfig() Config {
	return Config{FunctionsMax: 1 << 16}
}

// Validate reports every field that is missing or out of range.
func (c *Config) Validate() error {
	var errs errdefs.Problems
	errs.Check(c.Self != "", "Self: empty")
	errs.Check(c.FunctionsMax >= shardCount, "FunctionsMax: %d is less than %d", c.FunctionsMax, shardCount)
	return errs.Err()
}
