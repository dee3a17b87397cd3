package sweep

import (
	"fmt"
	"math"
	"runtime"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cmd/covey-sim/sim"
	"github.com/covey-dev/covey/cmd/covey-sim/workload"
)

const (
	// enough is the part of its reference's good calls that the policy should reach.
	enough = 0.9
	// lastSeconds is the end of a row.
	lastSeconds = 5
)

// Setting is a fixed number of instances on each node, and of calls in each. The zero value stands
// for the scaling policy.
type Setting struct{ Max, Concurrency int }

// Outcome is how a row fared under one setting.
type Outcome struct {
	Setting
	// Good is the fraction of good calls, and GoodAtEnd that of the last five seconds.
	Good, GoodAtEnd float64
	Instances       int
}

// Comparison holds a row's outcomes under the scaling policy and under the best fixed setting.
type Comparison struct {
	workload.Row
	Policy, Reference Outcome
}

// Passed reports whether the policy has nine tenths of the reference's good calls.
func (c *Comparison) Passed() bool { return c.Policy.Good >= enough*c.Reference.Good }

// Collapsed reports whether the policy ends with less than a quarter of the reference's good calls,
// where those are at least a tenth of all.
func (c *Comparison) Collapsed() bool {
	return c.Reference.GoodAtEnd >= 0.1 && c.Policy.GoodAtEnd < c.Reference.GoodAtEnd/4
}

// Simulate runs a row from cold.
func Simulate(row workload.Row, fixed Setting) (Outcome, error) {
	cfg := sim.DefaultConfig()
	cfg.Workload, cfg.Policy, cfg.FixedMax = row.Workload(), sim.Policies()[0], fixed.Max
	cfg.Nodes, cfg.CPUs, cfg.Memory = row.Nodes, row.CPUs, int64(row.CPUs)*8<<30
	cfg.Queue, cfg.Warmup = state.DefaultQueue, 0
	for i := range cfg.Workload.Functions {
		if fixed.Max > 0 {
			cfg.Workload.Functions[i].Concurrency = fixed.Concurrency
		}
	}
	r, err := sim.Run(cfg)
	if err != nil {
		return Outcome{}, fmt.Errorf("simulate %s: %w", row.Name, err)
	}
	return Outcome{Setting: fixed, Good: r.Good(0), GoodAtEnd: r.Good(int(row.Length/time.Second) - lastSeconds), Instances: r.Instances}, nil
}

// Reference returns the outcome of the best fixed setting. It tries settings from half to eight times
// the slots that Little's law demands, divided among few or many instances.
func Reference(row workload.Row) (best Outcome, _ error) {
	rate := min(row.Rate/float64(row.Nodes), float64(row.CPUs)/row.CPU.Seconds())
	tried := map[Setting]bool{}
	for _, factor := range []float64{0.5, 1, 1.4, 2, 4, 8} {
		slots := int(math.Ceil(factor * max(rate*(row.CPU+row.Wait).Seconds(), 1)))
		for _, instances := range []int{1, max(row.CPUs/4, 2), row.CPUs, (slots + 1) / workload.SyncWorkers} {
			each := min((slots+instances-1)/instances, row.Kind.Concurrency())
			fixed := Setting{Max: (slots + each - 1) / each, Concurrency: each}
			if tried[fixed] || best.Good == 1 {
				continue
			}
			tried[fixed] = true
			got, err := Simulate(row, fixed)
			if err != nil {
				return best, err
			}
			if best.Max == 0 || got.Good > best.Good {
				best = got
			}
		}
	}
	return best, nil
}

// Compare runs the rows on all CPUs. With lazy, a row that passes against a perfect reference gets
// that one instead of a sweep.
func Compare(rows []workload.Row, lazy bool) ([]Comparison, error) {
	all := make([]Comparison, len(rows))
	var group errgroup.Group
	group.SetLimit(runtime.NumCPU())
	for i, row := range rows {
		group.Go(func() (err error) {
			c := &all[i]
			c.Row, c.Reference = row, Outcome{Good: 1, GoodAtEnd: 1}
			if c.Policy, err = Simulate(row, Setting{}); err != nil {
				return err
			}
			if !lazy || !c.Passed() || c.Collapsed() {
				c.Reference, err = Reference(row)
			}
			return err
		})
	}
	return all, group.Wait()
}

// Random compares the first n random rows, and returns those that missed their reference or collapsed.
func Random(n int) (missed, collapsed []Comparison, _ error) {
	var rows []workload.Row
	for seed := range uint64(n) {
		rows = append(rows, workload.RandomRow(seed))
	}
	all, err := Compare(rows, true)
	for _, c := range all {
		if !c.Passed() {
			missed = append(missed, c)
		}
		if c.Collapsed() {
			collapsed = append(collapsed, c)
		}
	}
	return missed, collapsed, err
}

// ScalingTable formats comparisons as Markdown.
func ScalingTable(all []Comparison) string {
	times := func(cpu, wait time.Duration) string {
		return fmt.Sprintf("%.4g + %d", cpu.Seconds()*1e3, wait.Milliseconds())
	}
	good := func(o Outcome) string { return fmt.Sprintf("%.0f %% (%.0f %%)", 100*o.Good, 100*o.GoodAtEnd) }
	rows := [][]string{{"workload", "kind", "start, ms", "call, ms", "load", "nodes × CPUs", "good (at the end)", "instances", "best fixed", "max × concurrency"}}
	for _, c := range all {
		call := times(c.CPU, c.Wait)
		if c.Heavy > 0 {
			call += fmt.Sprintf(", rarely %d", c.Heavy.Milliseconds())
		}
		rows = append(rows, []string{
			c.Name, c.Kind.String(), times(c.StartCPU, c.StartWait), call, fmt.Sprintf("%v, %.0f/s", c.Load, c.Rate), fmt.Sprintf("%d × %d", c.Nodes, c.CPUs),
			good(c.Policy), fmt.Sprint(c.Policy.Instances), good(c.Reference), fmt.Sprintf("%d × %d", c.Reference.Max, c.Reference.Concurrency),
		})
	}
	return markdown(rows)
}
