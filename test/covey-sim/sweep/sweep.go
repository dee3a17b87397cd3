package sweep

import (
	"fmt"
	"io"
	"runtime"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/test/covey-sim/sim"
	"github.com/covey-dev/covey/test/covey-sim/workload"
)

// Options configures a sweep.
type Options struct {
	// Quick runs a subset that takes under two minutes.
	Quick bool
	// Huge adds a cluster of 10,000 nodes, which takes an extra hour.
	Huge bool
	// Progress gets a line for each finished run.
	Progress io.Writer
}

// cell is one configuration.
type cell struct {
	// group is the parameter being varied, and at is its value.
	group    string
	at       float64
	unit     string
	nodes    int
	load     float64
	stale    time.Duration
	fails    int
	seed     uint64
	waiting  bool
	generate func(workload.Config) (workload.Workload, error)
}

// result holds a cell's reports, in the order of sim.Policies.
type result struct {
	cell
	reports []*sim.Report
}

// central returns the central queue's report.
func (r *result) central() *sim.Report { return r.reports[len(r.reports)-1] }

// baseCell returns the cell of the main table.
func baseCell(o Options) cell {
	nodes := 1000
	if o.Quick {
		nodes = 30
	}
	return cell{group: "nodes", at: float64(nodes), nodes: nodes, load: 0.7, stale: time.Second, seed: 1}
}

// cells returns the variations of the base cell. They use smaller clusters to save time.
func cells(o Options) (list []cell) {
	size := 100
	sizes := []int{3, 5, 10, 100, 300}
	loads := []float64{0.3, 0.5, 0.7, 0.9, 0.95}
	ages := []float64{0, 1, 5}
	seeds := 5
	if o.Quick {
		size = 30
		sizes = []int{3, 5, 10, 30, 100}
		loads = []float64{0.3, 0.7, 0.9}
		seeds = 1
	}
	if o.Huge {
		sizes = append(sizes, 10_000)
	}
	add := func(group, unit string, at float64, change func(c *cell)) {
		c := baseCell(o)
		c.group = group
		c.unit = unit
		c.at = at
		c.nodes = size
		change(&c)
		list = append(list, c)
	}
	for _, n := range sizes {
		add("nodes", "", float64(n), func(c *cell) { c.nodes = n })
	}
	for _, n := range []int{3, 5, 10, size} {
		add("waiting handlers", "", float64(n), func(c *cell) {
			c.nodes = n
			c.waiting = true
		})
	}
	for _, l := range loads {
		add("load", "%", 100*l, func(c *cell) { c.load = l })
	}
	for _, d := range ages {
		add("staleness", "s", d, func(c *cell) { c.stale = time.Duration(d * float64(time.Second)) })
	}
	for _, part := range []int{0, 10} {
		add("failures", "% of nodes", float64(part), func(c *cell) { c.fails = c.nodes * part / 100 })
	}
	for seed := range seeds {
		add("unseen seeds", "", float64(seed+1), func(c *cell) { c.seed = 1000 + uint64(seed) })
	}
	add("unseen generator: heavy tail", "", 1, func(c *cell) { c.generate = workload.HeavyTail })
	add("unseen generator: Markov", "", 2, func(c *cell) { c.generate = workload.Markov })
	return list
}

// length returns a workload's duration. Larger clusters get shorter ones, to keep a run
// to a few hundred thousand calls.
func length(nodes int, quick bool) time.Duration {
	calls := 500_000.0
	switch {
	case quick:
		calls = 30_000
	case nodes < 1000:
		calls = 60_000
	}
	const perNode = 20 // approximate calls per second
	return time.Duration(min(max(calls/float64(nodes*perNode), 12), 100) * float64(time.Second))
}

func (c *cell) name() string { return strings.TrimSpace(fmt.Sprint(c.group, " ", c.at, " ", c.unit)) }

// key is equal for cells that run the same simulation.
func (c *cell) key() string {
	generator := ""
	if c.generate != nil {
		generator = c.group
	}
	return fmt.Sprint(c.nodes, c.load, c.stale, c.fails, c.seed, c.waiting, generator)
}

func (c *cell) config(quick bool) (sim.Config, error) {
	cfg := sim.DefaultConfig()
	cfg.Nodes = c.nodes
	cfg.Staleness = c.stale
	cfg.Failures = c.fails
	cfg.Seed = c.seed
	cfg.Entries = min(c.nodes, 1000)
	cfg.Warmup = 0.6 // a cold cluster under full load takes a while to stabilize
	shape := workload.Config{
		Functions: max(2*min(c.nodes, 1000), 50), CPUs: c.nodes * cfg.CPUs, Load: c.load,
		Length: length(c.nodes, quick), Seed: c.seed, RunMax: 500 * time.Millisecond, Waiting: c.waiting,
		// Bursts and timers would push a short run far from its target load. The
		// held-out generators cover bursty traffic.
		Bursty: -1, Timers: -1,
	}
	generate := workload.Azure
	if c.generate != nil {
		generate = c.generate
	}
	var err error
	cfg.Workload, err = generate(shape)
	return cfg, err
}

// run simulates every policy in each cell.
func run(o Options, list []cell) (*results, error) {
	out := &results{}
	known := map[string][]*sim.Report{} // groups can contain identical cells
	for i := range list {
		c := &list[i]
		res := result{cell: *c}
		key := c.key()
		res.reports = known[key]
		if res.reports != nil {
			out.list = append(out.list, res)
			continue
		}
		cfg, err := c.config(o.Quick)
		if err != nil {
			return nil, fmt.Errorf("generate workload for %s: %w", c.group, err)
		}
		prefix := fmt.Sprintf("%d/%d %s %v%s, %d nodes, load %.0f %%", i+1, len(list), c.group, c.at, c.unit, c.nodes, 100*c.load)
		if res.reports, err = all(&cfg, prefix, o.Progress); err != nil {
			return nil, err
		}
		known[key] = res.reports
		out.list = append(out.list, res)
	}
	return out, nil
}

// all runs every policy, one per CPU at a time. Runs are independent, so the order does
// not matter.
func all(cfg *sim.Config, prefix string, progress io.Writer) ([]*sim.Report, error) {
	policies := sim.Policies()
	reports := make([]*sim.Report, len(policies))
	var mu sync.Mutex
	var group errgroup.Group
	group.SetLimit(runtime.NumCPU())
	for i, p := range policies {
		group.Go(func() error {
			begun := time.Now()
			own := *cfg
			own.Policy = p
			own.Warm = i > 0 // only Covey pays for starts and memory
			r, err := sim.Run(own)
			if err != nil {
				return fmt.Errorf("simulate %s: %w", p.Name, err)
			}
			mu.Lock()
			defer mu.Unlock()
			reports[i] = r
			_, _ = fmt.Fprintf(progress, "%s: %s %v (%d calls in %v)\n", prefix, p.Name, r.ResponseP99, r.Calls, time.Since(begun).Round(10*time.Millisecond))
			return nil
		})
	}
	return reports, group.Wait()
}

// results holds a sweep's measurements.
type results struct{ list []result }
