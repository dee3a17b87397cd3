package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/covey-bench/loadgen"
	"github.com/covey-dev/covey/test/covey-sim/sweep"
	"github.com/covey-dev/covey/test/covey-sim/workload"
)

// quickLength is how long a row's load lasts in a quick run, besides the whole seconds of one start.
const quickLength = 10 * time.Second

// played is how a row fared on real nodes.
type played struct {
	good      float64 // a fraction of all calls
	instances int
	note      string
}

// scaling returns a step for six workloads of the scaling policy. With -only, it returns one for each.
func (b *bench) scaling() (steps []step) {
	usual := []string{"web app", "thumbnails, backlog", "Lambda handler", "Lambda handler, overload", "Python", "gunicorn"}
	for _, r := range workload.Table() {
		if b.only.String() == "" && !slices.Contains(usual, r.Name) {
			continue
		}
		steps = append(steps, step{name: "scaling " + r.Name, nodes: r.Nodes, run: func(ctx context.Context) error { return b.scalingRow(ctx, r) }})
	}
	return steps
}

// scalingRow compares real nodes with the simulator.
func (b *bench) scalingRow(ctx context.Context, r workload.Row) error {
	validating := b.tolerance > 0
	if cpus := r.Nodes * r.CPUs; cpus > runtime.NumCPU() {
		return fmt.Errorf("needs a machine with %d CPUs", cpus)
	}
	r.CPUs = runtime.NumCPU() / r.Nodes // the simulator gets what the real nodes have
	r.Rate /= float64(b.shrink)
	if b.quick {
		r.Length = quickLength + (r.StartCPU + r.StartWait).Truncate(time.Second)
	}
	simulated, err := sweep.Simulate(r, sweep.Setting{})
	if err != nil {
		return err
	}
	got, err := b.play(ctx, r)
	if err != nil {
		return err
	}
	x := row{Name: r.Name, Value: 100 * got.good, Unit: "% good", note: got.note, Cells: []cell{
		{"good", percent(got.good)},
		{"instances started", count(got.instances)},
		{"simulator: good", percent(simulated.Good)},
		{"simulator: instances", count(simulated.Instances)},
	}}
	if gap := 100 * math.Abs(got.good-simulated.Good); validating && gap > b.tolerance {
		err = fmt.Errorf("real nodes and the simulator differ by %.1f points, more than %g", gap, b.tolerance)
	}
	b.report.add(x)
	return err
}

// play deploys the row's program, and sends it the row's calls from cold.
func (b *bench) play(ctx context.Context, r workload.Row) (got played, err error) {
	program := waiters()[map[workload.Kind]string{
		workload.Goroutines: "go", workload.OneCall: "unshared", workload.Workers: "python", workload.EventLoop: "web", workload.SyncServer: "prefork",
	}[r.Kind]]
	flags := []string{
		"--set", "startTimeout=1m",
		"--env", fmt.Sprint("START_CPU_US=", r.StartCPU.Microseconds()), "--env", fmt.Sprint("START_MS=", r.StartWait.Milliseconds()),
	}
	if err := b.deployWaiter(ctx, program, flags...); err != nil {
		return got, err
	}
	if r.Load == workload.Backlog {
		got, err = b.playEvents(ctx, r)
	} else {
		got, err = b.playCalls(ctx, r, b.callsTo(program))
	}
	if err != nil {
		return got, err
	}
	for _, m := range b.cluster.members {
		starts, err := b.cluster.scrape(ctx, m, `covey_executor_starts_total{function="default/wait",result="`)
		if err != nil {
			return got, err
		}
		got.instances += int(starts["ok"] + starts["failed"])
	}
	return got, nil
}

// order returns the payload that makes a program act out a call.
func order(c workload.Call, memory int64) []byte {
	return fmt.Appendf(nil, `{"cpuUS":%d,"ms":%d,"holdBytes":%d}`, c.Run.Microseconds(), c.Wait.Round(time.Millisecond).Milliseconds(), memory)
}

// playCalls sends each call when it is due, beside the row's deploy or neighbour.
func (b *bench) playCalls(ctx context.Context, r workload.Row, load loadgen.Load) (played, error) {
	w := r.Workload()
	calls := slices.Collect(w.Calls)
	requests := make([]loadgen.Request, len(calls))
	for i, c := range calls {
		requests[i] = loadgen.Request{Due: c.At, Body: order(c, r.Memory)}
	}
	var beside errgroup.Group
	if w.Neighbours > 0 {
		if err := b.cluster.deploy(ctx, "neighbour/busy", b.handler(), wire.FunctionSpec{}); err != nil {
			return played{}, err
		}
		const headStart = time.Second
		beside.Go(func() error { return b.occupyCPUs(ctx, headStart+w.Length+w.Slack) })
		pause(ctx, headStart)
	}
	if w.Deploy > 0 {
		beside.Go(func() error {
			pause(ctx, w.Deploy)
			return b.runCLI(ctx, "function", "update", "wait", "--env", "VERSION=2")
		})
	}
	outcomes := loadgen.Replay(ctx, load, requests, spikeTimeout)
	good := 0
	for i, o := range outcomes {
		if o.Err == nil && o.Took <= calls[i].Run+calls[i].Wait+w.Slack {
			good++
		}
	}
	_, note := failures(outcomes)
	return played{good: share(good, len(calls)), note: note}, errors.Join(beside.Wait(), ctx.Err())
}

// occupyCPUs keeps the neighbour computing on every CPU.
func (b *bench) occupyCPUs(ctx context.Context, length time.Duration) error {
	load := b.cluster.invocations(b.cluster.members[0], "neighbour/busy", order(workload.Call{Run: 100 * time.Millisecond}, 0))
	load.Callers = 2 * runtime.NumCPU()
	load.Duration = length
	r, err := loadgen.Run(ctx, load)
	if err == nil && r.Errors > r.Calls {
		return fmt.Errorf("most of the neighbour's calls failed: %w", r.FirstError)
	}
	return err
}

// playEvents puts the calls in a queue, and then creates its trigger.
func (b *bench) playEvents(ctx context.Context, r workload.Row) (played, error) {
	on := b.cluster
	w := r.Workload()
	if err := on.createQueue(ctx, "backlog"); err != nil {
		return played{}, err
	}
	var events []wire.Publication
	for c := range w.Calls {
		events = append(events, wire.Publication{Event: wire.Event{ContentType: "application/json", Text: string(order(c, r.Memory))}})
	}
	for batch := range slices.Chunk(events, batchEvents) {
		if _, err := on.client.Publish(ctx, "default", "queue", "backlog", batch...); err != nil {
			return played{}, err
		}
	}
	if _, err := on.client.PutTrigger(ctx, "default", "backlog", wire.TriggerSpec{Function: "wait", Queue: "backlog"}, 0); err != nil {
		return played{}, err
	}
	queues, err := on.awaitEmpty(ctx, "backlog", r.CPU+r.Wait+w.Slack)
	left := pending(queues["backlog"]) + int(queues["backlog"].Dead)
	return played{good: share(len(events)-left, len(events))}, err
}
