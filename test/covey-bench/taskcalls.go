package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/covey-dev/covey/node/client/caller"
)

// callsOfTasks compares the CPU time of a task's submitted calls with that of a Python function that has the same workers and the same work.
func (b *bench) callsOfTasks(ctx context.Context) error {
	code, err := b.writeCode(waiter{files: map[string]string{
		"main.py":  "def handler(event, context):\n    return event['order'] + len(event['note'])\n",
		"tasks.py": "import covey\n@covey.task\ndef task(order: int, note: str) -> int:\n    return order + len(note)\n",
		"covey.yaml": fmt.Sprintf("app: default\ndefaults: {runtime: python, maxConcurrency: %d}\n", callsAtOnce) +
			"functions:\n  function: {handler: main.handler, preload: true}\n  pool: {handler: tasks}\n",
	}})
	if err != nil {
		return err
	}
	if err := b.runCLI(ctx, "deploy", "--yes", code); err != nil {
		return err
	}
	names := []string{"function", "task"}
	cpu := map[string][]float64{}
	var ratios []float64
	for round := range 1 + 3*b.plan.rounds { // the first warms up
		for _, name := range names {
			used, err := b.cpuOfSubmitted(ctx, name)
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			cpu[name] = append(cpu[name], used)
		}
		ratios = append(ratios, cpu["task"][round]/cpu["function"][round])
	}
	ratios = ratios[1:]
	b.report.add(
		row{Name: "a call of a function", Cells: []cell{{"CPU µs", number(median(cpu["function"][1:]))}}},
		row{Name: "a call of a task", Ratio: median(ratios), Cells: []cell{
			{"CPU µs", number(median(cpu["task"][1:]))},
			{"ratio", number(median(ratios))},
			{"range", spread([2]float64{slices.Min(ratios), slices.Max(ratios)})},
		}})
	return nil
}

// cpuOfSubmitted returns the microseconds that the node and its instances spend on a call, from its submission to its stored result.
func (b *bench) cpuOfSubmitted(ctx context.Context, name string) (float64, error) {
	type order struct {
		Order int    `json:"order"`
		Note  string `json:"note"`
	}
	node := b.cluster.members[0]
	client, err := caller.New(caller.Config{Addresses: []string{node.api}, Token: b.cluster.token})
	if err != nil {
		return 0, err
	}
	defer client.Close()
	calls := slices.Repeat([]caller.Submission[order]{{Input: order{7, "leave it at the door"}}}, b.sized(2000))
	before := familyCPU(node.pid())
	if _, err := caller.NewFunction[order, int](client, name).SubmitAll(ctx, calls); err != nil {
		return 0, err
	}
	queues, err := b.cluster.awaitEmpty(ctx, "async/"+name, time.Minute)
	if err != nil {
		return 0, err
	}
	if q, found := queues["async/"+name]; !found || pending(q)+int(q.Dead) > 0 {
		return 0, fmt.Errorf("not all calls have succeeded: %+v", queues)
	}
	return micros(familyCPU(node.pid())-before) / float64(len(calls)), nil
}
