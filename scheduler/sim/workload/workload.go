package workload

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"time"
)

// Function is what a workload knows about one function.
type Function struct {
	Name string
	// Mean is the mean time of a run; Cold what a start of an instance takes.
	Mean, Cold time.Duration
	// Memory is the bytes that an instance holds.
	Memory int64
	// Concurrency is how many calls an instance runs at once, at least one.
	Concurrency int
}

// Call is one call of a function.
type Call struct {
	// At is when it arrives, since the beginning. The calls of a workload ascend in it.
	At time.Duration
	// Function is an index into the workload's functions.
	Function int
	// Run is how long it runs on a free CPU, at least a microsecond.
	Run time.Duration
}

// Workload is a set of functions and the calls to them. It is a value to share: nobody
// changes it once it is made.
type Workload struct {
	Name      string
	Functions []Function
	// Length is the time that the calls span: each arrives before it.
	Length time.Duration
	// Calls yields the calls in ascending order of At, the same ones whenever it is
	// called. It is an iter.Seq[Call] and safe for concurrent use.
	Calls func(yield func(Call) bool)
}

// Config says what a generator makes. Zero fields take the defaults.
type Config struct {
	// Name is the workload's. Default: the generator's.
	Name string
	// Seed makes workloads that differ. The same seed gives the same calls.
	Seed uint64
	// Functions is how many there are. Default 1,000; at least 10, or popularity in
	// the published shape means nothing.
	Functions int
	// Length is the time that the calls span. Default 10 minutes.
	Length time.Duration
	// CPUs and Load set the rate of calls: the runs that arrive keep Load × CPUs busy
	// on average. Defaults 8 and 0.7. Load may exceed one, for overload.
	CPUs int
	Load float64

	// Swing is the amplitude of the diurnal swing as a part of the mean rate, in
	// [0, 1). Default 0: none. The mean over Length stays what Load says.
	Swing float64
	// Day is the period of the swing. Default 24 h. Shorter days show a whole swing
	// in a short simulation.
	Day time.Duration

	// Timers is the part of the functions that are called at regular intervals, taken
	// from those called at most once a minute. Default 0.156, negative for none.
	Timers float64
	// Bursty is the part of the other functions that are called in bursts: a tenth of
	// the time at ten times the rate. Functions with more than a hundredth of the load
	// are left out, or Load would say little. Default 0.2, negative for none.
	Bursty float64

	// Runs is the distribution of the runs of one function.
	Runs Runs
	// RunMax bounds the mean run of a function. Default 60 s (96 % of the functions in
	// the publication are below it). Higher lets a few functions be most of the load.
	RunMax time.Duration
	// Concurrency is each function's. Default 1.
	Concurrency int
}

// Validate reports every field that is out of range, by its name.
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

// withDefaults returns the configuration with what is zero filled in.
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

// Runs is the distribution of the runs of one function around their mean.
type Runs int

const (
	// LogNormal is the default, with a σ of 0.5: the largest in a thousand runs takes
	// about four times the mean.
	LogNormal Runs = iota
	// Exponential has a coefficient of variation of one.
	Exponential
	// Pareto has the tail index 1.5, cut at a thousand times its minimum: most runs
	// are short and a few take hundreds of times the mean.
	Pareto
	// Constant makes each run take the mean.
	Constant
)

// run draws the time of one run around its mean, given in nanoseconds.
func (d Runs) run(mean float64, r *rand.Rand) time.Duration {
	factor := 1.0
	switch d {
	case LogNormal:
		const sigma = 0.5
		factor = math.Exp(sigma*r.NormFloat64() - sigma*sigma/2)
	case Exponential:
		factor = r.ExpFloat64()
	case Pareto:
		// The inverse of the bounded distribution; the constants give it a mean of one.
		u := r.Float64()
		factor = paretoMin * math.Pow(1-u*(1-paretoCut), -1/paretoIndex)
	case Constant:
	}
	return max(time.Duration(mean*factor), time.Microsecond)
}

// The bounded Pareto: index, part beyond the bound of a thousand times the minimum
// (1000^-1.5), and the minimum in parts of the mean:
// (1-1000^-1.5) / (1-1000^-0.5) × (index-1)/index.
const (
	paretoIndex = 1.5
	paretoCut   = 3.1622776601683795e-05
	paretoMin   = (1 - paretoCut) / (1 - 0.03162277660168379) / 3
)
