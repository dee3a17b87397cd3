package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/covey-bench/loadgen"
)

const (
	// batchLimit is the time after which the remaining calls of a batch count as unfinished.
	batchLimit = 3 * time.Minute
	// submitters is how many calls enter at once.
	submitters = 8
	// The quick route gets quickRate random calls a second, also for quickIdle before the batch.
	quickRate, quickIdle = 20, 20 * time.Second
)

// batch is a row of the batches table: asynchronous calls that first wait, as if for their input, and then compute.
type batch struct {
	title, runtime string
	tasks          int
	// cpu is the mean; each task takes from half to one and a half times as much.
	cpu, wait time.Duration
	holdBytes int
	job       bool
	// late makes the second node join just after the calls are submitted.
	late bool
	// quick measures a route of the same app meanwhile. Such a row has no reference.
	quick bool
}

func batches() []batch {
	const ms, s = time.Millisecond, time.Second
	return []batch{
		{title: "Python computes 1 s", runtime: "python", tasks: 40, cpu: s},
		{title: "Go; the second node joins late", runtime: "go", tasks: 40, cpu: s, late: true},
		{title: "jobs of 3 s", runtime: "python", tasks: 20, cpu: 3 * s, job: true},
		{title: "calls of 20 ms", runtime: "python", tasks: 2000, cpu: 20 * ms},
		{title: "Go waits 1 s, and computes 1 s", runtime: "go", tasks: 100, cpu: s, wait: s},
		{title: "Python waits 2 s, and computes 2 s", runtime: "python", tasks: 60, cpu: 2 * s, wait: 2 * s},
		{title: "Go waits, and then holds 40 MiB", runtime: "go", tasks: 300, cpu: 300 * ms, wait: 300 * ms, holdBytes: 40 << 20},
		{title: "a quick route beside row 1", runtime: "python", tasks: 40, cpu: s, quick: true},
		{title: "a quick route beside row 5", runtime: "go", tasks: 100, cpu: s, wait: s, quick: true},
	}
}

// batchHost runs a batch's events, and returns when all have ended or batchLimit has passed.
type batchHost func(ctx context.Context, l batch, events []string) (batchRun, error)

// batchRun is the outcome of one batch on one host. Only Covey's has more than last.
type batchRun struct {
	// last is the seconds until the last task ended. It is infinite if one is unfinished.
	last                      float64
	twice, failed, unfinished int
	reason                    string // of one failure
	idle, busy                felt   // the quick route
}

// batchSteps returns a step for each row. Together they take most of an hour, so they run only if -parts
// or -only names them. -only can also select hosts, as in 'batches 5 covey'.
func (b *bench) batchSteps() (steps []step) {
	if b.only.String() == "" && b.parts == "" {
		return nil
	}
	for i, l := range batches() {
		name := fmt.Sprint("batches ", i+1)
		l.title = fmt.Sprintf("%d. %s", i+1, l.title)
		l.tasks = b.sized(l.tasks)
		hosts := map[string]batchHost{"covey": b.batchOnCovey, "pool": b.batchOnPool, "celery": b.batchOnCelery}
		for host := range hosts {
			wanted := b.wants(name) || b.wants(name+" "+host)
			if !wanted || l.quick && host != "covey" {
				delete(hosts, host)
			}
		}
		steps = append(steps, step{
			name: name, nodes: noNodes, selected: len(hosts) > 0, timeout: 4 * time.Duration(b.plan.rounds) * batchLimit,
			run: func(ctx context.Context) error { return b.compareBatch(ctx, l, hosts) },
		})
	}
	return steps
}

// compareBatch gives each host the same tasks. The hosts take turns, with fresh processes for every seed.
func (b *bench) compareBatch(ctx context.Context, l batch, hosts map[string]batchHost) error {
	runs := map[string][]batchRun{}
	for seed := range uint64(b.plan.rounds) {
		for name, host := range hosts {
			run, err := host(ctx, l, l.events(seed))
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			runs[name] = append(runs[name], run)
		}
	}
	if l.quick {
		b.report.add(l.quickRow(runs["covey"]))
	} else {
		b.report.add(l.row(runs))
	}
	return ctx.Err()
}

func (l batch) events(seed uint64) (events []string) {
	random := rand.New(rand.NewPCG(seed, 0))
	for i := range l.tasks {
		cpuUS := int(float64(l.cpu.Microseconds()) * (0.5 + random.Float64()))
		events = append(events, fmt.Sprintf(`{"task":"task %d","fetchMS":%d,"holdBytes":%d,"cpuUS":%d}`, i, l.wait.Milliseconds(), l.holdBytes, cpuUS))
	}
	return events
}

// row has the medians of the times. It counts the calls of all seeds, because a median may hide a failure.
func (l batch) row(runs map[string][]batchRun) row {
	last := func(host string) float64 {
		if len(runs[host]) == 0 {
			return math.NaN()
		}
		return medianBy(runs[host], func(r batchRun) float64 { return r.last })
	}
	seconds := func(host string) string {
		if math.IsInf(last(host), 1) {
			return fmt.Sprint("over ", batchLimit.Seconds())
		}
		return figure(last(host), 1)
	}
	ratio := last("covey") / last("pool")
	if math.IsInf(ratio, 1) {
		ratio = math.NaN()
	}
	x := row{Name: l.title, Cells: []cell{
		{"Covey", seconds("covey")}, {"pool", seconds("pool")}, {"Celery", seconds("celery")}, {"Covey / pool", figure(ratio, 2)},
	}}
	var all batchRun
	for _, r := range runs["covey"] {
		all.twice += r.twice
		all.failed += r.failed
		all.unfinished += r.unfinished
		if r.reason != "" {
			x.note = fmt.Sprintf("for example: %.120s", r.reason)
		}
	}
	if calls := l.tasks * len(runs["covey"]); calls > 0 {
		x.Cells = append(x.Cells,
			cell{"calls", count(calls)}, cell{"ran twice", count(all.twice)}, cell{"failed", count(all.failed)}, cell{"unfinished", whole(all.unfinished)})
	}
	return x
}

func (l batch) quickRow(runs []batchRun) row {
	ms := func(value func(batchRun) float64) string { return figure(medianBy(runs, value), 1) }
	var all felt
	for _, r := range runs {
		all.calls += r.busy.calls
		all.failed += r.busy.failed
		if r.busy.firstError != nil {
			all.firstError = r.busy.firstError
		}
	}
	return row{Name: l.title, note: failureNote(all.failed, all.calls, all.firstError), Cells: []cell{
		{"idle p50 ms", ms(func(r batchRun) float64 { return r.idle.p50 })},
		{"idle p99 ms", ms(func(r batchRun) float64 { return r.idle.p99 })},
		{"p50 ms in the batch", ms(func(r batchRun) float64 { return r.busy.p50 })},
		{"p99 ms in the batch", ms(func(r batchRun) float64 { return r.busy.p99 })},
	}}
}

// batchOnCovey uses default settings, on two nodes that have a CPU each. All calls enter at the first.
func (b *bench) batchOnCovey(ctx context.Context, l batch, events []string) (batchRun, error) {
	dir, err := os.MkdirTemp(b.dir, "")
	if err != nil {
		return batchRun{}, err
	}
	b.cluster = &nodes{covey: b.covey, dir: dir, cpus: []string{"0", "1"}}
	defer b.cluster.stop()
	if err := b.deployBatch(ctx, l, batchTask); err != nil {
		return batchRun{}, err
	}
	entry, err := b.cluster.clientOf(b.cluster.members[0])
	if err != nil {
		return batchRun{}, err
	}
	defer entry.Close()
	if !l.quick {
		return b.runBatch(ctx, entry, events)
	}
	route := loadgen.Load{Addr: b.cluster.members[0].api, Path: "/app/default/quick", WantBody: -1, Callers: spikeConnections}
	callRoute := func(ctx context.Context, length time.Duration) felt {
		requests := arrivals(0, quickRate, length)
		for i := range requests {
			requests[i].Body = []byte("{}")
		}
		return feltOf(loadgen.Replay(ctx, route, requests, spikeTimeout), 0)
	}
	callRoute(ctx, 2*time.Second) // the entry node may have to start an instance
	idle := callRoute(ctx, quickIdle/time.Duration(b.shrink))
	during, stop := context.WithCancel(ctx)
	busy := make(chan felt, 1)
	go func() { busy <- callRoute(during, batchLimit) }() // ends with stop
	run, err := b.runBatch(ctx, entry, events)
	stop()
	run.idle = idle
	run.busy = <-busy
	return run, errors.Join(err, idle.firstError)
}

// deployBatch starts the nodes and deploys the function. python is its code for that runtime.
func (b *bench) deployBatch(ctx context.Context, l batch, python string) error {
	size := 2
	if l.late {
		size = 1
	}
	if err := b.cluster.grow(ctx, size); err != nil {
		return err
	}
	program := waiter{runtime: l.runtime}
	if l.runtime == "python" {
		program.files = map[string]string{"main.py": python}
	}
	code, err := b.writeCode(program)
	if err != nil {
		return err
	}
	if err := b.runCLI(ctx, "deploy", "task", code, "--yes", "--runtime", l.runtime, "--set", "network=none", "--set", fmt.Sprint("job=", l.job)); err != nil {
		return err
	}
	if l.quick {
		if err := b.runCLI(ctx, "deploy", "quick", b.handler(), "--runtime", "go"); err != nil {
			return err
		}
		if err := b.runCLI(ctx, "trigger", "create", "quick", "quick", "--route", "POST /quick", "--auth", "public"); err != nil {
			return err
		}
	}
	pause(ctx, 2*time.Second)
	return await(ctx, time.Minute, func() error { _, err := b.cluster.client.Backlog(ctx, "default"); return err })
}

// runBatch submits all events, adds the second node if that is missing, and waits for the results.
func (b *bench) runBatch(ctx context.Context, entry *client.Client, events []string) (run batchRun, _ error) {
	began := time.Now()
	ids := make([]string, len(events))
	var submitting errgroup.Group
	submitting.SetLimit(submitters)
	for i, event := range events {
		submitting.Go(func() (err error) {
			ids[i], err = entry.InvokeAsync(ctx, &client.Call{Function: "task", Body: []byte(event)}, client.AsyncOptions{})
			return err
		})
	}
	if err := submitting.Wait(); err != nil {
		return run, err
	}
	if err := b.cluster.grow(ctx, 2); err != nil {
		return run, err
	}
	// Waiting for the newest call first leaves most of these requests until the batch has ended.
	for _, id := range slices.Backward(ids) {
		call, err := entry.Invocation(ctx, "default", id)
		for err == nil && !call.Done() && time.Since(began) < batchLimit {
			pause(ctx, time.Second)
			call, err = entry.Invocation(ctx, "default", id)
		}
		if err != nil {
			return run, err
		}
		run.add(call, began)
	}
	var err error
	run.twice, err = startedTwice(ctx, entry, len(events)-run.failed-run.unfinished)
	return run, err
}

func (r *batchRun) add(call *wire.Invocation, began time.Time) {
	if !call.Done() {
		r.unfinished++
		r.last = math.Inf(1)
		return
	}
	r.last = max(r.last, call.Finished.Sub(began).Seconds())
	if call.Status != wire.InvocationSucceeded {
		r.failed++
		r.reason = call.Reason
	}
}

// startedTwice counts the tasks that have logged more than one start. A call's attempts would omit
// the repetitions that Covey does not charge to it.
func startedTwice(ctx context.Context, c *client.Client, succeeded int) (int, error) {
	twice := 0
	err := await(ctx, 10*time.Second, func() error {
		twice = 0
		starts := map[string]int{}
		for line, err := range c.Logs(ctx, wire.LogQuery{App: "default", Function: "task", Text: "began task"}) {
			if err != nil {
				return err
			}
			starts[line.Text]++
			if starts[line.Text] == 2 {
				twice++
			}
		}
		if len(starts) < succeeded {
			return fmt.Errorf("the log has the starts of only %d of %d tasks", len(starts), succeeded)
		}
		return nil
	})
	return twice, err
}
