package workload

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"time"
)

// Function describes one function in a workload.
type Function struct {
	Name string
	// Mean is the mean CPU time of a call and Cold is the cold start time.
	Mean, Cold time.Duration
	// Waits is how long a call waits off the CPU after computing, as a multiple of its CPU time.
	Waits float64
	// Memory is what an instance uses and Limit what it may use, in bytes. A lower Limit
	// counts as Memory.
	Memory, Limit int64
	// Concurrency is the number of concurrent calls per instance, at least 1.
	Concurrency int

	// Kind says how an instance runs the calls that share it.
	Kind Kind
	// ColdWait is how long a start waits off the CPU, after computing for Cold.
	ColdWait time.Duration
	// CallMemory is the bytes that each running call adds. A call that exceeds Limit fails.
	CallMemory int64
}

// Call is one call of a function.
type Call struct {
	// At is the arrival time, relative to the start of the workload.
	At time.Duration
	// Function is an index into the workload's functions.
	Function int
	// Fetch is how long it waits before it computes. It holds its function's CallMemory only afterwards.
	Fetch time.Duration
	// Run is how long it computes on a free CPU, at least a microsecond.
	Run time.Duration
	// Wait is how long it then waits, besides its function's Waits.
	Wait time.Duration
}

// Workload is a set of functions and the calls to them. It is immutable and may be
// shared.
type Workload struct {
	Name      string
	Functions []Function
	// Length is the workload's duration. Every call arrives before it ends.
	Length time.Duration
	// Calls yields the calls in arrival order, identically on every use. It is an
	// iter.Seq[Call] and is safe for concurrent use.
	Calls func(yield func(Call) bool)

	// Slack is how much longer than its own time a good call may take. If it is set, callers do not
	// retry a refused call.
	Slack time.Duration
	// Events makes the calls wait in a broker until a node takes them.
	Events bool
	// Timeout, if set, ends an event's attempt.
	Timeout time.Duration
	// Deploy, if set, is when function 1 begins to replace function 0.
	Deploy time.Duration
	// Neighbours is the number of other apps that want every CPU of every node.
	Neighbours int
}

// Config configures a generator. Zero fields get their defaults.
type Config struct {
	// Name is the workload's name. It defaults to the generator's name.
	Name string
	// Seed is the random seed. The same seed produces the same calls.
	Seed uint64
	// Functions is the number of functions. It must be at least 10 for the popularity
	// distribution to be meaningful. Default 1,000.
	Functions int
	// Length is the workload's duration. Default 10m.
	Length time.Duration
	// CPUs and Load set the call rate, so that Load × CPUs are busy on average. Load
	// may exceed 1 to model overload. Defaults 8 and 0.7.
	CPUs int
	Load float64

	// Swing is the amplitude of the diurnal cycle as a fraction of the mean rate, in
	// [0, 1). It does not change the mean load. Default 0.
	Swing float64
	// Day is the period of the diurnal cycle. Shorten it to fit a full cycle in a short
	// simulation. Default 24h.
	Day time.Duration

	// Timers is the fraction of functions that are called periodically. They are chosen
	// among functions called at most once a minute. Negative means none. Default 0.156.
	Timers float64
	// Bursty is the fraction of the remaining functions that run at ten times their
	// rate for a tenth of the time. Functions with more than 1% of the load are
	// excluded. Negative means none. Default 0.2.
	Bursty float64

	// Runs is the distribution of a function's run times.
	Runs Runs
	// RunMax caps a function's mean run time. A higher value lets a few functions
	// dominate the load. The default of 60s covers 96% of the functions in the paper.
	RunMax time.Duration
	// Concurrency is every function's per-instance concurrency. Default 1.
	Concurrency int
	// Waiting makes every other function wait for nine tenths of its run time, as if for a
	// database, and share an instance among 256 calls.
	Waiting bool
}

// Validate returns an error that lists every invalid field.
func (c *Config) Validate() error {
	var errs []error
	check := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	check(c.Functions == 0 || c.Functions >= 10 && c.Functions <= functionsMax,
		"Functions %d: want 10 to %d", c.Functions, functionsMax)
	check(c.Length >= 0, "Length %s: want more than zero", c.Length)
	check(c.CPUs >= 0, "CPUs %d: want at least one", c.CPUs)
	check(c.Load >= 0 && c.Load <= 100, "Load %g: want more than 0, at most 100", c.Load)
	check(c.Swing >= 0 && c.Swing < 1, "Swing %g: want at least 0, less than 1", c.Swing)
	check(c.Day >= 0, "Day %s: want more than zero", c.Day)
	check(c.Timers <= 0.8, "Timers %g: want at most 0.8", c.Timers)
	check(c.Bursty <= 1, "Bursty %g: want at most 1", c.Bursty)
	check(c.Runs >= LogNormal && c.Runs <= Constant, "Runs %d: no such distribution", c.Runs)
	check(c.RunMax == 0 || c.RunMax >= 2*runMin, "RunMax %s: want at least %s", c.RunMax, 2*runMin)
	check(c.Concurrency >= 0, "Concurrency %d: want at least one", c.Concurrency)
	return errors.Join(errs...)
}

// withDefaults returns c with zero fields set to their defaults.
func (c Config) withDefaults(name string) Config {
	c.Name = cmp.Or(c.Name, name)
	c.Functions = cmp.Or(c.Functions, 1000)
	c.Length = cmp.Or(c.Length, 10*time.Minute)
	c.CPUs = cmp.Or(c.CPUs, 8)
	c.Load = cmp.Or(c.Load, 0.7)
	c.Day = cmp.Or(c.Day, 24*time.Hour)
	c.Timers = max(cmp.Or(c.Timers, 0.156), 0)
	c.Bursty = max(cmp.Or(c.Bursty, 0.2), 0)
	c.RunMax = cmp.Or(c.RunMax, time.Minute)
	c.Concurrency = cmp.Or(c.Concurrency, 1)
	return c
}

// Runs is the distribution of a function's run times around their mean.
type Runs int

const (
	// LogNormal, the default, has σ = 0.5. The slowest of a thousand runs takes about
	// four times the mean.
	LogNormal Runs = iota
	// Exponential has a coefficient of variation of one.
	Exponential
	// Pareto has a tail index of 1.5 and is truncated at 1,000 times its minimum. Most
	// runs are short, and a few take hundreds of times the mean.
	Pareto
	// Constant makes each run take the mean.
	Constant
)

// run draws a run time for the given mean in nanoseconds.
func (d Runs) run(mean float64, r *rand.Rand) time.Duration {
	factor := 1.0
	switch d {
	case LogNormal:
		const sigma = 0.5
		factor = math.Exp(sigma*r.NormFloat64() - sigma*sigma/2)
	case Exponential:
		factor = r.ExpFloat64()
	case Pareto:
		// Invert the CDF of the bounded distribution, which is scaled to a mean of 1.
		u := r.Float64()
		factor = paretoMin * math.Pow(1-u*(1-paretoCut), -1/paretoIndex)
	case Constant:
	}
	return max(time.Duration(mean*factor), time.Microsecond)
}

// Parameters of the bounded Pareto distribution: the tail index, the truncated mass
// (1000^-1.5), and the minimum as a fraction of the mean, (1-1000^-1.5) / (1-1000^-0.5)
// × (index-1)/index.
const (
	paretoIndex = 1.5
	paretoCut   = 3.1622776601683795e-05
	paretoMin   = (1 - paretoCut) / (1 - 0.03162277660168379) / 3
)
