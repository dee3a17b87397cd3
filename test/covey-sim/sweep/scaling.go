package sweep

import (
	"fmt"
	"math"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/test/covey-sim/sim"
	"github.com/covey-dev/covey/test/covey-sim/workload"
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
	cfg.Workload = row.Workload()
	cfg.Policy = sim.Policies()[0]
	cfg.FixedMax = fixed.Max
	cfg.Memory = int64(row.CPUs) * 8 << 30
	cfg.CPUs = row.CPUs
	cfg.Nodes = row.Nodes
	cfg.Queue = state.DefaultQueue
	cfg.Warmup = 0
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

// settings returns the fixed settings to try. They have from half to eight times the slots that
// Little's law demands, divided among few or many instances.
func settings(row workload.Row) (all []Setting) {
	rate := min(row.Rate/float64(row.Nodes), float64(row.CPUs)/row.CPU.Seconds())
	for _, factor := range []float64{1, 1.4, 2, 4, 8, 0.5} {
		slots := int(math.Ceil(factor * max(rate*(row.CPU+row.Wait).Seconds(), 1)))
		for _, instances := range []int{row.CPUs, 1, max(row.CPUs/4, 2), (slots + 1) / workload.SyncWorkers} {
			each := min((slots+instances-1)/instances, row.Kind.Concurrency())
			if fixed := (Setting{Max: (slots + each - 1) / each, Concurrency: each}); !slices.Contains(all, fixed) {
				all = append(all, fixed)
			}
		}
	}
	return all
}

// ideal returns an outcome that the setting cannot beat: its threads and slots are fully used from the
// end of one start until the last call is due.
func ideal(row workload.Row, fixed Setting) Outcome {
	w := row.Workload()
	start := row.StartCPU + row.StartWait
	var calls, timely, computing, running float64
	for c := range w.Calls {
		calls = calls + 1
		computing = computing + c.Run.Seconds()
		running = running + (c.Run + c.Wait).Seconds()
		if c.At+w.Slack >= start {
			timely++
		}
	}
	threads := fixed.Concurrency
	slots := fixed.Concurrency
	if row.Kind == workload.EventLoop {
		threads = 1
	} else if row.Kind == workload.SyncServer {
		slots = min(slots, workload.SyncWorkers)
	}
	perSecond := float64(row.Nodes) * min(float64(min(row.CPUs, fixed.Max*threads))/computing, float64(fixed.Max*slots)/running)
	length := row.Length - start + w.Slack + row.CPU + row.Wait
	return Outcome{Good: min(timely/calls, perSecond*length.Seconds()), GoodAtEnd: 1}
}

// compare runs one row. With lazy, it skips the settings that cannot change the verdict.
func compare(row workload.Row, lazy bool) (c Comparison, err error) {
	c.Row = row
	if c.Policy, err = Simulate(row, Setting{}); err != nil {
		return c, err
	}
	for _, fixed := range settings(row) {
		worst := Comparison{Policy: c.Policy, Reference: ideal(row, fixed)}
		decided := worst.Passed() == c.Passed() && !worst.Collapsed()
		if lazy && decided || worst.Reference.Good <= c.Reference.Good {
			continue
		}
		got, err := Simulate(row, fixed)
		if err != nil {
			return c, err
		}
		if got.Good > c.Reference.Good {
			c.Reference = got
		}
	}
	return c, nil
}

// Compare runs the rows on all CPUs. With lazy, a Reference is only good enough for Passed and Collapsed.
func Compare(rows []workload.Row, lazy bool) ([]Comparison, error) {
	all := make([]Comparison, len(rows))
	var group errgroup.Group
	group.SetLimit(runtime.GOMAXPROCS(0))
	for i, row := range rows {
		group.Go(func() (err error) {
			all[i], err = compare(row, lazy)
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
		return fmt.Sprintf("%.5g + %d", cpu.Seconds()*1e3, wait.Milliseconds())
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
