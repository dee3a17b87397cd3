package workload

import (
	"cmp"
	"fmt"
	"math/rand/v2"
)

// Azure generates a workload modeled on the published Azure Functions traces. 18.6% of
// the functions receive 99.6% of the calls, run times are log-normal, and memory
// follows the published Burr distribution. Arrivals mix Poisson processes, timers and
// bursts, scaled to the configured load.
func Azure(c Config) (Workload, error) {
	if err := c.Validate(); err != nil {
		return Workload{}, fmt.Errorf("azure workload: %w", err)
	}
	c = c.withDefaults("azure")
	st, rates, r := prepare(c)
	chance := timerChance(c.Timers, rates)
	var rest []int
	for i, rate := range rates {
		switch {
		case rate <= 1.0/60 && r.Float64() < chance:
			st.sources = append(st.sources, source{period: 1 / rate, first: (1 - r.Float64()) / rate, pick: one(i)})
		case r.Float64() < c.Bursty && st.mayBurst(i, rate, c):
			st.sources = append(st.sources, st.bursts(i, rate))
		default:
			rest = append(rest, i)
		}
	}
	st.pool(rest, rates, nil, nil)
	return st.workload(c.Name, c.Length), nil
}

// prepare creates the functions and a stream with no sources.
func prepare(c Config) (*stream, []float64, *rand.Rand) {
	r := rand.New(rand.NewPCG(c.Seed, 0x909))
	functions, rates := population(c, r)
	st := &stream{
		seed: c.Seed, functions: functions, length: c.Length.Seconds(), runs: c.Runs,
		swing: newSwing(c.Swing, c.Day, c.Length),
	}
	return st, rates, r
}

// timerChance returns the probability that a rarely called function must have of being
// a timer, so that timers make up the given fraction of all functions.
func timerChance(part float64, rates []float64) float64 {
	var rare int
	for _, rate := range rates {
		if rate <= 1.0/60 {
			rare++
		}
	}
	return min(1, part*float64(len(rates))/float64(max(rare, 1)))
}

// burstShare is the largest fraction of the load that a bursty function may have. A
// burst in a function with a fifth of the load would triple the total for ten seconds,
// making the configured load meaningless.
const burstShare = 0.01

// mayBurst reports whether a function's load is small enough for bursts.
func (st *stream) mayBurst(function int, rate float64, c Config) bool {
	return rate*st.functions[function].Mean.Seconds() <= burstShare*c.Load*float64(c.CPUs)
}

// bursts returns a source that, on average, is idle for 90s and then runs at ten times
// its rate for 10s.
func (st *stream) bursts(function int, rate float64) source {
	return source{
		rate: rate * st.swing.peak(), swings: true, pick: one(function),
		levels: []float64{0, 10}, stays: []float64{90, 10},
	}
}

// pool adds one source for many functions that differ only in rate. The merged process
// is equivalent and much faster to sample.
func (st *stream) pool(functions []int, rates []float64, levels, stays []float64) {
	if len(functions) == 0 {
		return
	}
	var all float64
	weights := make([]float64, len(functions))
	for i, f := range functions {
		weights[i] = rates[f]
		all += rates[f]
	}
	st.sources = append(st.sources, source{
		rate: all * st.swing.peak(), swings: true, levels: levels, stays: stays,
		pick: newPicker(functions, weights),
	})
}

// HeavyTail is like Azure with Pareto run times. The functions and arrivals are the
// same, but a few calls take hundreds of times their function's mean.
func HeavyTail(c Config) (Workload, error) {
	c.Name = cmp.Or(c.Name, "heavy tail")
	c.Runs = Pareto
	return Azure(c)
}

// Markov generates correlated arrivals, which Azure lacks. Functions belong to sixteen
// tenants, each with a Markov chain that scales its rates by 0.2, 1 or 4.2, for an
// average of 60, 30 and 15 seconds respectively. Functions with more than 1% of the
// load stay Poisson; see burstShare.
//
// Config.Timers and Config.Bursty are ignored.
func Markov(c Config) (Workload, error) {
	if err := c.Validate(); err != nil {
		return Workload{}, fmt.Errorf("markov workload: %w", err)
	}
	c = c.withDefaults("markov")
	st, rates, _ := prepare(c)
	const tenants = 16
	// The time-weighted mean of the levels is 1.
	levels := []float64{0.2, 1, 4.2}
	stays := []float64{60, 30, 15}
	members := make([][]int, tenants)
	var large []int
	for i, rate := range rates {
		if !st.mayBurst(i, rate, c) {
			large = append(large, i)
			continue
		}
		// Assign round-robin, so that no tenant has only popular functions.
		members[i%tenants] = append(members[i%tenants], i)
	}
	st.pool(large, rates, nil, nil)
	for _, m := range members {
		st.pool(m, rates, levels, stays)
	}
	return st.workload(c.Name, c.Length), nil
}
