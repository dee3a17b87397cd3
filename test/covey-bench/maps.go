package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// loggedCall is the CPU time from which an input logs its start. For cheaper ones, the line would be much of the work.
	loggedCall = 200 * time.Millisecond
	// mapTask is the Python twin of what bench-handler does for a map.
	mapTask = `import sys, time

def handler(e, context=None):
    seconds = e["cpuUS"] / 1e6
    if context and e["task"]:
        print("began", e["task"], file=sys.stderr, flush=True)
    if context and context.node == e["slowOn"]:
        seconds *= 2
    end = time.thread_time() + seconds
    while time.thread_time() < end:
        sum(range(5000))
    return 0
`
	// peerDriver reads inputs from standard input, and prints the seconds until it has all results.
	// Ten empty calls come first, so that no start is timed.
	peerDriver = `import concurrent.futures, json, sys, time
from main import handler

events = [json.loads(line) for line in sys.stdin]
if sys.argv[1] == "ray":
    import ray
    ray.init(num_cpus=2, include_dashboard=False, _node_ip_address="127.0.0.1", logging_level="error", log_to_driver=False)
    task = ray.remote(handler)
    run = lambda inputs: ray.get([task.remote(e) for e in inputs])
else:
    pool = concurrent.futures.ProcessPoolExecutor(2)
    run = lambda inputs: list(pool.map(handler, inputs))
run([{"cpuUS": 0}] * 10)
began = time.time()
run(events)
print(time.time() - began)
`
)

// shape is a row of the maps table. Its inputs only compute, for the seconds that it returns.
type shape struct {
	name, title string
	seconds     func(*rand.Rand) []float64
}

func shapes() []shape {
	draw := func(n int, one func() float64) (all []float64) {
		for range n {
			all = append(all, one())
		}
		return all
	}
	same := func(n int, seconds float64) []float64 { return slices.Repeat([]float64{seconds}, n) }
	between := func(r *rand.Rand, n int, low, high float64) []float64 {
		return draw(n, func() float64 { return low + (high-low)*r.Float64() })
	}
	return []shape{
		{"even", "300 of about 100 ms", func(r *rand.Rand) []float64 { return between(r, 300, 0.05, 0.15) }},
		{"skewed", "500, log-normal up to 4 s", func(r *rand.Rand) []float64 {
			return draw(500, func() float64 { return min(math.Exp(2*r.NormFloat64()-4.5), 4) })
		}},
		{"folders", "600 of 10 ms, then 8 of about 4 s", func(r *rand.Rand) []float64 { return append(same(600, 0.01), between(r, 8, 3, 5)...) }},
		{"scans", "600 of 10 ms, then 6 of 8 s", func(*rand.Rand) []float64 { return append(same(600, 0.01), same(6, 8)...) }},
		{"cached", "2,000 empty, then 80 of about 500 ms", func(r *rand.Rand) []float64 { return append(same(2000, 0), between(r, 80, 0.25, 0.75)...) }},
		{"few", "100 empty", func(*rand.Rand) []float64 { return same(100, 0) }},
		{"tiny", "20,000 empty", func(*rand.Rand) []float64 { return same(20_000, 0) }},
	}
}

// mapHost runs inputs that compute for the given seconds, and returns once it has all results.
type mapHost struct {
	name string
	run  func(ctx context.Context, seconds []float64) (batchRun, error)
}

// mapSteps returns a step for each shape. Together they take most of an hour, so they run only if -parts
// or -only names them. -only can also select hosts, as in 'maps scans (python|ray)'.
func (b *bench) mapSteps() (steps []step) {
	if b.only.String() == "" && b.parts == "" {
		return nil
	}
	for _, s := range shapes() {
		name := "maps " + s.name
		hosts := []mapHost{b.mapOnCovey("python", "python", false), b.mapOnCovey("go", "go", false), b.mapOnPeer("ray"), b.mapOnPeer("pool"), b.mapOnCovey("uneven", "python", true)}
		hosts = slices.DeleteFunc(hosts, func(h mapHost) bool { return !b.wants(name) && !b.wants(name+" "+h.name) })
		steps = append(steps, step{
			name: name, nodes: noNodes, selected: len(hosts) > 0, timeout: time.Duration(len(hosts)*b.plan.rounds) * batchLimit,
			run: func(ctx context.Context) error { return b.compareMap(ctx, s, hosts) },
		})
	}
	return steps
}

// compareMap gives each host the same inputs. The hosts take turns, with fresh processes for every seed.
func (b *bench) compareMap(ctx context.Context, s shape, hosts []mapHost) error {
	times := map[string][]float64{}
	var all batchRun
	for seed := range uint64(b.plan.rounds) {
		seconds := s.seconds(rand.New(rand.NewPCG(seed, 0)))
		for _, host := range hosts {
			if seed > 0 && (host.name == "pool" || host.name == "uneven") { // no ratio depends on these
				continue
			}
			run, err := host.run(ctx, seconds)
			if err != nil {
				return fmt.Errorf("%s: %w", host.name, err)
			}
			times[host.name] = append(times[host.name], run.last)
			all.twice += run.twice
			all.failed += run.failed
		}
	}
	took := func(host string) float64 {
		if len(times[host]) == 0 {
			return math.NaN()
		}
		return median(times[host])
	}
	b.report.add(row{Name: fmt.Sprintf("`%s`: %s", s.name, s.title), Cells: []cell{
		{"Python", figure(took("python"), 2)},
		{"Go", figure(took("go"), 2)},
		{"Ray", figure(took("ray"), 2)},
		{"pool", figure(took("pool"), 2)},
		{"Python / Ray", figure(took("python")/took("ray"), 2)},
		{"Go / Ray", figure(took("go")/took("ray"), 2)},
		{"one node half as fast", figure(took("uneven"), 2)},
		{"ran twice", count(all.twice)},
		{"failed", count(all.failed)},
	}})
	return nil
}

// mapInputs returns a line for each input, and the number that log their start.
func mapInputs(seconds []float64, slowOn string) (lines []string, logged int) {
	for i, s := range seconds {
		task := ""
		if s >= loggedCall.Seconds() {
			task = fmt.Sprint("task ", i)
			logged++
		}
		lines = append(lines, fmt.Sprintf(`{"task":%q,"cpuUS":%d,"slowOn":%q}`, task, int(s*1e6), slowOn))
	}
	return lines, logged
}

// mapOnPeer runs the inputs on two workers of Ray or of Python's process pool. Each input is a task of its own.
func (b *bench) mapOnPeer(name string) mapHost {
	return mapHost{name, func(ctx context.Context, seconds []float64) (batchRun, error) {
		if _, err := os.Stat(deps + "/ray"); err != nil {
			return batchRun{}, fmt.Errorf("%w; run scripts/install-bench-deps", err)
		}
		dir, err := b.writeCode(waiter{files: map[string]string{"main.py": mapTask, "peer.py": peerDriver}})
		if err != nil {
			return batchRun{}, err
		}
		cmd := exec.CommandContext(ctx, "taskset", "-c", "0,1", "/usr/bin/python3", "peer.py", name)
		cmd.Dir = dir
		cmd.Env = []string{"PYTHONPATH=" + deps + "/ray:" + dir, "RAY_USAGE_STATS_ENABLED=0", "PYTHONWARNINGS=ignore", "PATH=" + os.Getenv("PATH")}
		lines, _ := mapInputs(seconds, "")
		return drive(cmd, lines)
	}}
}

// mapOnCovey runs `covey map` with default settings, on two nodes that have a CPU each. With uneven, each
// input computes twice as long on the second node.
func (b *bench) mapOnCovey(name, runtime string, uneven bool) mapHost {
	return mapHost{name, func(ctx context.Context, seconds []float64) (batchRun, error) {
		dir, err := os.MkdirTemp(b.dir, "")
		if err != nil {
			return batchRun{}, err
		}
		b.cluster = &nodes{covey: b.covey, dir: dir, cpus: []string{"0", "1"}}
		defer b.cluster.stop()
		if err := b.deployBatch(ctx, batch{runtime: runtime}, mapTask); err != nil {
			return batchRun{}, err
		}
		empty, _ := mapInputs(make([]float64, 10), "")
		if _, err := b.runMap(ctx, empty); err != nil {
			return batchRun{}, err
		}
		slowOn := ""
		if uneven {
			ids, err := b.nodeIDs(ctx)
			if err != nil {
				return batchRun{}, err
			}
			slowOn = ids[b.cluster.members[1].name]
		}
		lines, logged := mapInputs(seconds, slowOn)
		run, err := b.runMap(ctx, lines)
		if err != nil {
			return run, err
		}
		// A call's attempts omit the repetitions that Covey does not charge to it.
		twice, err := startedTwice(ctx, b.cluster.client, logged-run.failed)
		run.twice = max(run.twice, twice)
		return run, err
	}}
}

// runMap times the command, and counts the inputs that have failed or needed a second attempt.
func (b *bench) runMap(ctx context.Context, inputs []string) (run batchRun, _ error) {
	cmd := exec.CommandContext(ctx, b.covey, "map", "task", "-o", "json", "--data-dir", b.cluster.members[0].dir)
	cmd.Stdin = strings.NewReader(strings.Join(inputs, "\n"))
	began := time.Now()
	out, exit := cmd.Output()
	run.last = time.Since(began).Seconds()
	results := 0
	for lines := json.NewDecoder(bytes.NewReader(out)); ; results++ {
		var line struct {
			Status   string
			Attempts int
		}
		if err := lines.Decode(&line); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return run, fmt.Errorf("read the results of map: %w", err)
		}
		if line.Status != wire.InvocationSucceeded {
			run.failed++
		}
		if line.Attempts > 1 {
			run.twice++
		}
	}
	if results != len(inputs) {
		return run, errors.Join(fmt.Errorf("map printed %d results for %d inputs", results, len(inputs)), exit)
	}
	return run, nil
}
