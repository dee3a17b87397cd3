package workload

import (
	"cmp"
	"fmt"
)

// HeavyTail is Azure with Pareto runs: the same functions and arrivals for the same
// configuration, but a few runs take hundreds of times the mean of their function.
func HeavyTail(c Config) (Workload, error) {
	c.Name, c.Runs = cmp.Or(c.Name, "heavy tail"), Pareto
	return Azure(c)
}

// Markov makes functions in sixteen tenants, each with a Markov chain of its own that
// lifts and lowers the rates of all its functions together: 0.2, 1 and 4.2 times the
// mean, for a minute, half a minute and a quarter of one on average. Arrivals are
// correlated between functions, which neither Azure nor its bursts have. Functions with
// more than a hundredth of the load stay Poisson, for the reason that they have no bursts.
//
// Timers and Bursty of the configuration have no effect.
func Markov(c Config) (Workload, error) {
	if err := c.Validate(); err != nil {
		return Workload{}, fmt.Errorf("markov workload: %w", err)
	}
	c = c.withDefaults("markov")
	st, rates, _ := prepare(c)
	const tenants = 16
	// Their mean over time is one.
	levels, stays := []float64{0.2, 1, 4.2}, []float64{60, 30, 15}
	members := make([][]int, tenants)
	var large []int
	for i, rate := range rates {
		if !st.mayBurst(i, rate, c) {
			large = append(large, i)
			continue
		}
		// By turns, so that no tenant has only popular functions.
		members[i%tenants] = append(members[i%tenants], i)
	}
	st.pool(large, rates, nil, nil)
	for _, m := range members {
		st.pool(m, rates, levels, stays)
	}
	return st.workload(c.Name, c.Length), nil
}
