package sweep

import (
	"fmt"
	"math"
	"time"

	"github.com/covey-dev/covey/cmd/covey-sim/sim"
)

// smallSeeds is how many runs each row of Small averages. A small cluster has few functions, so
// a handful of cold calls moves a single run by a tenth.
const smallSeeds = 24

// Small returns a table that compares Covey with the central queue on 3, 5 and 10 nodes, over seeds that
// were not used for tuning.
func Small() (string, error) {
	policies := sim.Policies()
	pair := []sim.Policy{policies[0], policies[len(policies)-1]}
	rows := [][]string{{"handlers", "nodes", pair[0].Name, pair[1].Name, "to central", "seeds within 10 %"}}
	for _, handlers := range []string{"all compute", "half wait"} {
		for _, nodes := range []int{3, 5, 10} {
			means, within := [2]float64{1, 1}, 0
			for seed := range uint64(smallSeeds) {
				c := cell{nodes: nodes, load: 0.7, stale: time.Second, seed: 2000 + seed, waiting: handlers == "half wait"}
				got, err := c.geometric(pair)
				if err != nil {
					return "", err
				}
				for i := range means {
					means[i] *= math.Pow(got[i], 1.0/smallSeeds)
				}
				if got[0] <= 1.1*got[1] {
					within++
				}
			}
			rows = append(rows, []string{
				handlers, fmt.Sprint(nodes), number(means[0]), number(means[1]),
				fmt.Sprintf("%+.0f %%", 100*(means[0]/means[1]-1)), fmt.Sprintf("%d of %d", within, smallSeeds),
			})
		}
	}
	return markdown(rows), nil
}

// geometric returns each policy's Report.Geometric in the cell.
func (c *cell) geometric(policies []sim.Policy) (all []float64, _ error) {
	cfg, err := c.config(false)
	if err != nil {
		return nil, fmt.Errorf("generate workload for %d nodes: %w", c.nodes, err)
	}
	for _, cfg.Policy = range policies {
		r, err := sim.Run(cfg)
		if err != nil {
			return nil, fmt.Errorf("simulate %s: %w", cfg.Policy.Name, err)
		}
		all = append(all, r.Geometric)
	}
	return all, nil
}
