package main

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/cmd/covey-bench/loadgen"
	"github.com/covey-dev/covey/cmd/covey-sim/workload"
)

const (
	// latencyCPUs is how many CPUs each host gets. They are the machine's first.
	latencyCPUs = 2
	// settling is the beginning of a run, in which Covey finds its instances. It has a column of its own.
	settling = 12 * time.Second
	// heavyShare is the part of the calls that take steadyLoad.heavy.
	heavyShare = 0.02
)

// haproxyConfig takes the addresses of the proxy and of its two servers.
const haproxyConfig = `global
	nbthread 1
	maxconn 4096
defaults
	mode http
	timeout connect 10s
	timeout client 120s
	timeout server 120s
	http-reuse always
listen app
	bind %s
	balance leastconn
	server a %s
	server b %s
`

// steadyLoad is a row of the latency table: random arrivals, at a rate that the CPUs can serve.
type steadyLoad struct {
	title   string
	program waiter
	// With two nodes, each has a CPU to itself.
	nodes int
	// load is the fraction of both CPUs that the calls need.
	load             float64
	cpu, heavy, wait time.Duration
	// burst calls arrive together. They are divided among functions and entry nodes. Each is 1 by default.
	burst, functions, entries int
	// hog keeps the first CPU busy with another program.
	hog bool
}

func steadyLoads() []steadyLoad {
	const ms = time.Millisecond
	web := waiters()["web"]
	goFunction := waiters()["go"]
	python := waiters()["python"]
	python.concurrency = 0
	return []steadyLoad{
		{title: "web app, one node", program: web, nodes: 1, load: 0.4, cpu: 20 * ms},
		{title: "web app", program: web, nodes: 2, load: 0.4, cpu: 20 * ms},
		{title: "web app", program: web, nodes: 2, load: 0.7, cpu: 20 * ms},
		{title: "Go", program: goFunction, nodes: 2, load: 0.7, cpu: 20 * ms},
		{title: "web app, one node, calls of 2 ms and a few of 300", program: web, nodes: 1, load: 0.25, cpu: 2 * ms, heavy: 300 * ms},
		{title: "Go, beside a busy program", program: goFunction, nodes: 2, load: 0.25, cpu: 20 * ms, hog: true},
		{title: "Go, calls of 200 ms", program: goFunction, nodes: 2, load: 0.5, cpu: 200 * ms},
		{title: "web app, one node, bursts of 30 calls that wait", program: web, nodes: 1, load: 0.02, cpu: ms, wait: 50 * ms, burst: 30},
		{title: "Python, unshared", program: python, nodes: 2, load: 0.4, cpu: 20 * ms},
		{title: "web app, entered at both nodes", program: web, nodes: 2, load: 0.7, cpu: 20 * ms, entries: 2},
		{title: "two web apps", program: web, nodes: 2, load: 0.7, cpu: 20 * ms, functions: 2},
	}
}

// latency returns the steps that compare what callers feel on Covey and behind HAProxy. They take
// over an hour, so they run only with -only.
func (b *bench) latency() (steps []step) {
	if b.only.String() == "" {
		return nil
	}
	for i, l := range steadyLoads() {
		steps = append(steps, step{
			name: fmt.Sprintf("latency %02d", i+1), nodes: noNodes, timeout: 4 * time.Duration(b.plan.rounds) * b.plan.steady,
			run: func(ctx context.Context) error { return b.compareLatency(ctx, i+1, l) },
		})
	}
	return steps
}

// delays holds what calls took beyond their own work, in milliseconds. A failed call took for ever.
type delays struct{ early, later []float64 }

func (b *bench) compareLatency(ctx context.Context, index int, l steadyLoad) error {
	var ours, theirs []delays
	for seed := range uint64(b.plan.rounds) {
		onCovey, err := l.measure(ctx, b.steadyCovey, seed, b.plan.steady)
		if err != nil {
			return err
		}
		behindProxy, err := l.measure(ctx, b.steadyHAProxy, seed, b.plan.steady)
		if err != nil {
			return err
		}
		ours = append(ours, onCovey)
		theirs = append(theirs, behindProxy)
	}
	early := func(d delays) []float64 { return d.early }
	later := func(d delays) []float64 { return d.later }
	figure := func(runs []delays, part func(delays) []float64, q float64) string {
		var each []float64
		for _, run := range runs {
			each = append(each, quantile(part(run), q))
		}
		if math.IsInf(median(each), 1) {
			return "failed"
		}
		return fmt.Sprintf("%.1f", median(each))
	}
	b.report.add(row{Name: fmt.Sprintf("%d. %s", index, l.title), Cells: []cell{
		{"load", percent(l.load)},
		{"Covey p50", figure(ours, later, 0.5)},
		{"HAProxy p50", figure(theirs, later, 0.5)},
		{"Covey p99", figure(ours, later, 0.99)},
		{"HAProxy p99", figure(theirs, later, 0.99)},
		{"Covey p99 at first", figure(ours, early, 0.99)},
	}})
	return nil
}

// steadyHost starts a row's programs, and returns a target for each function and entry. s stops them.
type steadyHost func(ctx context.Context, l steadyLoad, s *server) ([]loadgen.Load, error)

// measure makes one run. The same seed gives each host the same calls at the same times.
func (l steadyLoad) measure(ctx context.Context, host steadyHost, seed uint64, length time.Duration) (got delays, _ error) {
	s := &server{}
	defer s.stop()
	targets, err := host(ctx, l, s)
	if err != nil {
		return got, err
	}
	pause(ctx, 2*time.Second)
	if l.hog {
		if err := s.run(pinned("0", "sh", "-c", "while :; do :; done")); err != nil {
			return got, err
		}
	}
	parts := make([]delays, len(targets))
	var senders sync.WaitGroup
	for i, target := range targets {
		calls := l.calls(rand.New(rand.NewPCG(seed, uint64(i))), l.load/float64(len(targets)), length)
		senders.Go(func() { parts[i] = delaysOf(ctx, target, calls) })
	}
	senders.Wait()
	for _, part := range parts {
		got.early = append(got.early, part.early...)
		got.later = append(got.later, part.later...)
	}
	return got, ctx.Err()
}

// calls draws Poisson arrivals that need the given fraction of the CPUs.
func (l steadyLoad) calls(random *rand.Rand, load float64, length time.Duration) (calls []workload.Call) {
	heavy := cmp.Or(l.heavy, l.cpu)
	burst := max(l.burst, 1)
	meanCPU := (1-heavyShare)*float64(l.cpu) + heavyShare*float64(heavy)
	gap := func() time.Duration {
		return time.Duration(random.ExpFloat64() * float64(burst) * meanCPU / (load * latencyCPUs))
	}
	for at := gap(); at < length; at += gap() {
		for range burst {
			call := workload.Call{At: at, Run: l.cpu, Wait: l.wait}
			if random.Float64() < heavyShare {
				call.Run = heavy
			}
			calls = append(calls, call)
		}
	}
	return calls
}

// delaysOf sends each call when it is due.
func delaysOf(ctx context.Context, target loadgen.Load, calls []workload.Call) (got delays) {
	requests := make([]loadgen.Request, len(calls))
	for i, c := range calls {
		requests[i] = loadgen.Request{Due: c.At, Body: order(c, 0)}
	}
	target.Callers = spikeConnections
	target.WantBody = -1
	for i, o := range loadgen.Replay(ctx, target, requests, spikeTimeout) {
		delay := 1000 * (o.Took - calls[i].Run - calls[i].Wait).Seconds()
		if o.Err != nil {
			delay = math.Inf(1)
		}
		if o.Due < settling {
			got.early = append(got.early, delay)
		} else {
			got.later = append(got.later, delay)
		}
	}
	return got
}

// machines returns the CPUs of each of the row's nodes.
func (l steadyLoad) machines() []string {
	if l.nodes == 1 {
		return []string{"0,1"}
	}
	return []string{"0", "1"}
}

// steadyCovey deploys with default settings, which leaves one instance of each function.
func (b *bench) steadyCovey(ctx context.Context, l steadyLoad, s *server) (targets []loadgen.Load, _ error) {
	dir, err := os.MkdirTemp(b.dir, "")
	if err != nil {
		return nil, err
	}
	b.cluster = &nodes{covey: b.covey, dir: dir, cpus: l.machines()}
	s.stops = append(s.stops, b.cluster.stop)
	if err := b.cluster.grow(ctx, l.nodes); err != nil {
		return nil, err
	}
	code, err := b.writeCode(l.program)
	if err != nil {
		return nil, err
	}
	for i := range max(l.functions, 1) {
		name := fmt.Sprint("busy-", i)
		if err := b.runCLI(ctx, slices.Concat([]string{"deploy", name, code}, l.program.flags())...); err != nil {
			return nil, err
		}
		if err := b.runCLI(ctx, "trigger", "create", name, name, "--route", "POST /"+name, "--auth", "public"); err != nil {
			return nil, err
		}
		for _, entry := range b.cluster.members[:max(l.entries, 1)] {
			targets = append(targets, loadgen.Load{Addr: entry.api, Path: "/app/default/" + name, Header: []string{"Content-Type: application/json"}})
		}
	}
	return targets, nil
}

// steadyHAProxy gives each function a process on each CPU, and a proxy on each entry's machine.
// The Python handler has no server, so the web app stands in for it.
func (b *bench) steadyHAProxy(ctx context.Context, l steadyLoad, s *server) (targets []loadgen.Load, _ error) {
	dir, err := b.writeCode(waiters()["web"])
	if err != nil {
		return nil, err
	}
	variable := "PORT="
	command := []string{"/usr/bin/node", filepath.Join(dir, "server.mjs")}
	if l.program.runtime == "go" {
		variable = "LISTEN_PORT="
		command = []string{b.handler()}
	}
	for range max(l.functions, 1) {
		var servers [latencyCPUs]string
		for cpu := range servers {
			servers[cpu], err = s.listen(ctx, func(port int) *exec.Cmd {
				return pinned(fmt.Sprint(cpu), slices.Concat([]string{"env", fmt.Sprint(variable, port)}, command)...)
			})
			if err != nil {
				return nil, err
			}
		}
		config := filepath.Join(dir, "haproxy.cfg")
		if err := os.WriteFile(config, fmt.Appendf(nil, haproxyConfig, `"127.0.0.1:$PORT"`, servers[0], servers[1]), 0o644); err != nil {
			return nil, err
		}
		for _, cpus := range l.machines()[:max(l.entries, 1)] {
			addr, err := s.listen(ctx, func(port int) *exec.Cmd {
				return pinned(cpus, "env", fmt.Sprint("PORT=", port), "/usr/sbin/haproxy", "-db", "-f", config)
			})
			if err != nil {
				return nil, fmt.Errorf("start HAProxy: %w; run scripts/install-bench-deps", err)
			}
			targets = append(targets, loadgen.Load{Addr: addr})
		}
	}
	return targets, nil
}
