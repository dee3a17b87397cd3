package sweep

import (
	"fmt"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/test/covey-sim/sim"
	"github.com/covey-dev/covey/test/covey-sim/workload"
)

const (
	// steadyLoad is the fraction of the CPUs that the calls need.
	steadyLoad = 0.7
	// steadyRate is the most calls a second of one function. Larger clusters get longer calls instead.
	steadyRate = 8000
)

// shape is the size of a cluster.
type shape struct{ nodes, cpus int }

// traffic is a column of the table of [Steady].
type traffic struct {
	name string
	// kind is that of the only function, unless there are many.
	kind workload.Kind
	many bool
	wait time.Duration
}

func traffics() []traffic {
	return []traffic{
		{name: "event loop", kind: workload.EventLoop},
		{name: "event loop that also waits", kind: workload.EventLoop, wait: 100 * time.Millisecond},
		{name: "goroutines", kind: workload.Goroutines},
		{name: "one call", kind: workload.OneCall},
		{name: "many functions", many: true},
	}
}

// Steady returns a table that compares Covey and least connections with the central queue, at an ordinary load.
func Steady(o Options) (string, error) {
	shapes := []shape{{3, 2}, {3, 8}, {3, 64}, {10, 2}, {10, 16}, {100, 2}}
	if !o.Quick {
		shapes = append(shapes, shape{100, 64}, shape{1000, 2}, shape{1000, 64})
	}
	rows := [][]string{{"nodes × CPUs"}}
	for _, t := range traffics() {
		rows[0] = append(rows[0], t.name)
	}
	var group errgroup.Group
	group.SetLimit(runtime.GOMAXPROCS(0))
	for _, s := range shapes {
		row := make([]string, len(rows[0]))
		row[0] = fmt.Sprintf("%d × %d", s.nodes, s.cpus)
		rows = append(rows, row)
		for i, t := range traffics() {
			if t.many && s.nodes*s.cpus > 10_000 && !o.Huge { // millions of calls
				row[i+1] = "–"
				continue
			}
			group.Go(func() error {
				covey, rival, err := t.ratios(s)
				row[i+1] = fmt.Sprintf("%.2f (%.2f)", covey, rival)
				_, _ = fmt.Fprintf(o.Progress, "%s, %s: %s\n", row[0], t.name, row[i+1])
				return err
			})
		}
	}
	err := group.Wait()
	return markdown(rows), err
}

// ratios returns the p99 of Covey and of least connections, as multiples of the central queue's.
func (t traffic) ratios(s shape) (covey, rival float64, err error) {
	cfg := sim.DefaultConfig()
	cfg.Nodes = s.nodes
	cfg.CPUs = s.cpus
	cfg.Memory = int64(s.cpus) * 4 << 30
	cfg.Queue = state.DefaultQueue
	cfg.Warmup = 0.5
	if cfg.Workload, err = t.workload(s); err != nil {
		return 0, 0, err
	}
	var p99 []float64
	for _, cfg.Policy = range sim.Policies() {
		if !slices.Contains([]string{"covey", "least connections", "central queue"}, cfg.Policy.Name) {
			continue
		}
		cfg.Warm = cfg.Policy.Name != "covey"
		r, err := sim.Run(cfg)
		if err != nil {
			return 0, 0, fmt.Errorf("simulate %s: %w", cfg.Policy.Name, err)
		}
		p99 = append(p99, float64(r.ResponseP99))
	}
	return p99[0] / p99[2], p99[1] / p99[2], nil
}

func (t traffic) workload(s shape) (workload.Workload, error) {
	cpus := s.nodes * s.cpus
	busy := steadyLoad * float64(cpus)
	call := max(20*time.Millisecond, time.Duration(busy/steadyRate*float64(time.Second)))
	length := 40*time.Second + 10*time.Minute/time.Duration(cpus) + 8*call // a small cluster's p99 needs longer
	if t.many {
		return workload.Azure(workload.Config{
			Functions: max(2*s.nodes, 50), CPUs: cpus, Load: steadyLoad, Length: length,
			Seed: 1, RunMax: max(500*time.Millisecond, 4*call), Waiting: true, Bursty: -1, Timers: -1,
		})
	}
	row := workload.Row{Kind: t.kind, StartCPU: 250 * time.Millisecond, CPU: call, Wait: t.wait, Rate: busy / call.Seconds(), Length: length}
	w := row.Workload()
	w.Slack = 0 // a refused call is retried, and so counts
	return w, nil
}
