package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/node/client/caller"
)

// deployOrders deploys a Python task, and a function that has the same workers and the same work.
func (b *bench) deployOrders(ctx context.Context, to *nodes) error {
	code, err := b.writeCode(waiter{files: map[string]string{
		"main.py":  "def handler(event, context):\n    return event['order'] + len(event['note'])\n",
		"tasks.py": "import covey\n@covey.task\ndef task(order: int, note: str) -> int:\n    return order + len(note)\n",
		"covey.yaml": fmt.Sprintf("app: default\ndefaults: {runtime: python, maxConcurrency: %d}\n", callsAtOnce) +
			"functions:\n  function: {handler: main.handler, preload: true}\n  pool: {handler: tasks}\n",
	}})
	if err != nil {
		return err
	}
	if out, err := exec.CommandContext(ctx, b.covey, "deploy", "--yes", code, "--data-dir", to.members[0].dir).CombinedOutput(); err != nil {
		return fmt.Errorf("deploy: %w: %s", err, out)
	}
	return nil
}

// callsOfTasks compares the CPU time of the node and its instances for a task's call with that for a function's.
func (b *bench) callsOfTasks(ctx context.Context) error {
	if err := b.deployOrders(ctx, b.cluster); err != nil {
		return err
	}
	return b.compareCPU(ctx, familyCPU, callee{"a call of a function", b.cluster, "function"}, callee{"a call of a task", b.cluster, "task"})
}

// callsBesideSchedules compares the leader's CPU time for a call in two clusters, of which one has many schedules that are not due.
func (b *bench) callsBesideSchedules(ctx context.Context) error {
	other, err := startCluster(ctx, b.covey, b.dir, 1)
	if err != nil {
		return err
	}
	defer other.stop()
	if err := errors.Join(b.deployOrders(ctx, b.cluster), b.deployOrders(ctx, other)); err != nil {
		return err
	}
	client, err := other.caller()
	if err != nil {
		return err
	}
	defer client.Close()
	task, schedules := caller.NewFunction[purchase, int](client, "task"), b.sized(100_000)
	var storing errgroup.Group
	storing.SetLimit(64)
	for i := range schedules {
		when := caller.When{Cron: fmt.Sprintf("%d %d 29 2 *", i%60, i%24), Zone: "Europe/Berlin"}
		storing.Go(func() error { return task.Schedule(ctx, fmt.Sprint("customer-", i), when, purchase{i, "the report"}) })
	}
	if err := storing.Wait(); err != nil {
		return err
	}
	return b.compareCPU(ctx, processCPU,
		callee{"the leader, without schedules", b.cluster, "task"}, callee{fmt.Sprintf("the leader, with %s schedules", count(schedules)), other, "task"})
}

// callee is a function or a task of a cluster with one node.
type callee struct {
	row     string
	cluster *nodes
	name    string
}

// compareCPU reports the CPU time for a call of each callee, from alternating rounds. cpu takes the node's process ID.
func (b *bench) compareCPU(ctx context.Context, cpu func(pid int) time.Duration, base, other callee) error {
	used := map[callee][]float64{}
	var ratios []float64
	turns := []callee{base, other}
	for round := range 1 + 10*b.plan.rounds { // the first warms up, and a single round varies by a third
		slices.Reverse(turns)
		for _, c := range turns {
			micros, err := b.cpuOfSubmitted(ctx, c, cpu)
			if err != nil {
				return fmt.Errorf("%s: %w", c.row, err)
			}
			used[c] = append(used[c], micros)
		}
		ratios = append(ratios, used[other][round]/used[base][round])
	}
	ratios = ratios[1:]
	b.report.add(
		row{Name: base.row, Cells: []cell{{"CPU µs", number(median(used[base][1:]))}}},
		row{Name: other.row, Ratio: median(ratios), Cells: []cell{
			{"CPU µs", number(median(used[other][1:]))},
			{"ratio", number(median(ratios))},
			{"range", spread([2]float64{slices.Min(ratios), slices.Max(ratios)})},
		}})
	return nil
}

// purchase is the input of the function and the task.
type purchase struct {
	Order int    `json:"order"`
	Note  string `json:"note"`
}

func (c *nodes) caller() (*caller.Client, error) {
	return caller.New(caller.Config{Addresses: []string{c.members[0].api}, Token: c.token})
}

// cpuOfSubmitted returns the microseconds that a call takes, from its submission to its stored result.
func (b *bench) cpuOfSubmitted(ctx context.Context, to callee, cpu func(pid int) time.Duration) (float64, error) {
	client, err := to.cluster.caller()
	if err != nil {
		return 0, err
	}
	defer client.Close()
	calls := slices.Repeat([]caller.Submission[purchase]{{Input: purchase{7, "leave it at the door"}}}, b.sized(2000))
	pid, queue := to.cluster.members[0].pid(), "async/"+to.name
	before := cpu(pid)
	if _, err := caller.NewFunction[purchase, int](client, to.name).SubmitAll(ctx, calls); err != nil {
		return 0, err
	}
	queues, err := to.cluster.awaitEmpty(ctx, queue, time.Minute)
	if err != nil {
		return 0, err
	}
	if q, found := queues[queue]; !found || pending(q)+int(q.Dead) > 0 {
		return 0, fmt.Errorf("not all calls have succeeded: %+v", queues)
	}
	return micros(cpu(pid)-before) / float64(len(calls)), nil
}
