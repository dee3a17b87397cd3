package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/covey-bench/loadgen"
)

// spread sends a burst of CPU-bound calls to the first node, and counts where they run.
func (b *bench) spread(ctx context.Context) error {
	ids, err := b.nodeIDs(ctx)
	if err := errors.Join(err, b.cluster.deploy(ctx, "spin", b.handler(), wire.FunctionSpec{})); err != nil {
		return err
	}
	load := b.cluster.invocations(b.cluster.members[0], "spin", []byte(`{"cpuUS":25000}`))
	load.Callers = b.sized(300)
	outcomes := loadgen.Open(ctx, load, loadgen.Schedule{Rate: 200, Calls: load.Callers, Timeout: 30 * time.Second})
	ran := map[string]int{}
	for _, r := range receipts(outcomes) {
		ran[r.Node]++
	}
	x := row{Name: "CPU-bound burst through node-1", Value: float64(len(ran)), Unit: "nodes", Cells: []cell{{"calls", count(len(outcomes))}}}
	for _, m := range b.cluster.members {
		x.Cells = append(x.Cells, cell{"on " + m.name, percent(share(ran[ids[m.name]], len(outcomes)))})
	}
	_, x.note = failures(outcomes)
	b.report.add(x)
	return nil
}

// sickNode returns the step in which a function starts to fail on the second node, while callers
// use the other two.
func (b *bench) sickNode(name, title string, spec wire.FunctionSpec) step {
	return step{name: "cluster " + name, run: func(ctx context.Context) error {
		ids, err := b.nodeIDs(ctx)
		if err := errors.Join(err, b.cluster.deploy(ctx, name, b.handler(), spec)); err != nil {
			return err
		}
		all := b.cluster.members
		if _, err := b.callThrough(ctx, all, name, `{"ms":200}`, 36); err != nil { // every node gets instances
			return err
		}
		event := fmt.Sprintf(`{"ms":200,"failOn":%q}`, ids[all[1].name])
		r, err := b.callThrough(ctx, []*member{all[0], all[2]}, name, event, max(b.sized(300), 24))
		if err != nil {
			return err
		}
		failed := share(r.Errors, r.Calls+r.Errors)
		b.report.add(row{Name: title, Value: 100 * failed, Unit: "%", Cells: []cell{{"calls through the others", count(r.Calls + r.Errors)}, {"failed", percent(failed)}}})
		return b.cluster.client.DeleteFunction(ctx, "default", name)
	}}
}

// callThrough divides twelve callers and their calls among some nodes. It returns only the counts.
func (b *bench) callThrough(ctx context.Context, entries []*member, function, event string, calls int) (sum loadgen.Result, err error) {
	results := make([]loadgen.Result, len(entries))
	errs := make([]error, len(entries))
	var callers sync.WaitGroup
	for i, m := range entries {
		load := b.cluster.invocations(m, function, []byte(event))
		load.Callers = 12 / len(entries)
		load.Calls = calls / len(entries)
		load.Duration = 30 * time.Second
		callers.Go(func() { results[i], errs[i] = loadgen.Run(ctx, load) })
	}
	callers.Wait()
	for _, r := range results {
		sum.Calls = sum.Calls + r.Calls
		sum.Errors = sum.Errors + r.Errors
	}
	return sum, cmp.Or(errs...)
}

// nodeIDs returns the nodes' IDs by name.
func (b *bench) nodeIDs(ctx context.Context) (map[string]string, error) {
	list, err := b.cluster.client.Nodes(ctx)
	ids := map[string]string{}
	for _, n := range list {
		ids[n.Name] = n.ID
	}
	return ids, err
}
