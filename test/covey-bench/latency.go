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

	"github.com/prometheus/procfs"

	"github.com/covey-dev/covey/test/covey-bench/loadgen"
	"github.com/covey-dev/covey/test/covey-sim/sim"
	"github.com/covey-dev/covey/test/covey-sim/workload"
)

const (
	// latencyCPUs is how many CPUs each host gets. They are the machine's first.
	latencyCPUs = 2
	// settling is the beginning of a run, in which Covey finds its instances. It has a column of its own.
	settling = 12 * time.Second
	// heavyShare is the part of the calls that take steadyLoad.heavy.
	heavyShare = 0.02
	// simulatedRows is how many of the rows the simulator can act out.
	simulatedRows = 4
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
	// half gives Covey's only node one CPU, to show what a second node adds. It has no reference.
	half bool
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
		{title: "half of row 3 on one of its nodes", program: web, nodes: 1, load: 0.35, cpu: 20 * ms, half: true},
	}
}

// latency returns the steps that compare what callers feel on Covey and behind HAProxy. They take
// most of an hour, so they run only if -parts or -only names them.
func (b *bench) latency() (steps []step) {
	if b.only.String() == "" && b.parts == "" {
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
type delays struct {
	early, later []float64
	cpu          float64 // that the daemons or proxies used for each call
	// overhead is all CPU time for each call beyond its own work: that of the daemons or proxies,
	// the HTTP servers, the load generator and the kernel.
	overhead time.Duration
}

func (b *bench) compareLatency(ctx context.Context, index int, l steadyLoad) error {
	var ours, theirs []delays
	for seed := range uint64(b.plan.rounds) {
		onCovey, err := l.measure(ctx, b.steadyCovey, seed, b.plan.steady)
		if err != nil {
			return err
		}
		ours = append(ours, onCovey)
		if l.half || b.tolerance > 0 {
			continue
		}
		behindProxy, err := l.measure(ctx, b.steadyHAProxy, seed, b.plan.steady)
		if err != nil {
			return err
		}
		theirs = append(theirs, behindProxy)
	}
	covey := mediansOf(ours)
	proxy := mediansOf(theirs)
	simulated := mediansOf(nil)
	var err error
	if index <= simulatedRows {
		simulated, err = l.simulate(b.plan, ours)
	}
	b.report.add(row{Name: fmt.Sprintf("%d. %s", index, l.title), Cells: []cell{
		{"load", percent(l.load)},
		{"Covey", covey.String()},
		{"HAProxy", proxy.String()},
		{"simulator", simulated.String()},
		{"Covey's p99 at first", figure(covey.early, 0)},
		{"CPU per call, Covey and HAProxy", figure(covey.cpu, 2) + ", " + figure(proxy.cpu, 2)},
	}})
	if err == nil && b.tolerance > 0 && index <= simulatedRows {
		return l.checkSimulator(covey, simulated)
	}
	return err
}

// medians holds the medians of several runs, in milliseconds. They are NaN without runs.
type medians struct{ p50, p99, early, cpu float64 }

func mediansOf(runs []delays) medians {
	of := func(value func(delays) float64) float64 {
		if len(runs) == 0 {
			return math.NaN()
		}
		var each []float64
		for _, run := range runs {
			each = append(each, value(run))
		}
		return median(each)
	}
	return medians{
		p50:   of(func(d delays) float64 { return quantile(d.later, 0.5) }),
		p99:   of(func(d delays) float64 { return quantile(d.later, 0.99) }),
		early: of(func(d delays) float64 { return quantile(d.early, 0.99) }),
		cpu:   of(func(d delays) float64 { return d.cpu }),
	}
}

func (l medians) String() string {
	if math.IsNaN(l.p50) {
		return "–"
	}
	return figure(l.p50, 1) + " / " + figure(l.p99, 0)
}

func figure(value float64, decimals int) string {
	switch {
	case math.IsNaN(value):
		return "–"
	case math.IsInf(value, 1):
		return "failed"
	}
	return fmt.Sprintf("%.*f", decimals, value)
}

// simulate gives the simulator the same calls. It predicts waiting, not what HTTP costs on this machine,
// so each call computes longer by the overhead of the real run with the same seed.
func (l steadyLoad) simulate(p plan, measured []delays) (medians, error) {
	row := workload.Row{Kind: workload.EventLoop, StartCPU: 100 * time.Millisecond, CPU: l.cpu, Length: p.steady}
	if l.program.runtime == "go" {
		row.Kind = workload.Goroutines
	}
	cfg := sim.DefaultConfig()
	cfg.Nodes = l.nodes
	cfg.CPUs = latencyCPUs / l.nodes
	cfg.Entries = 1
	cfg.Warmup = float64(settling) / float64(p.steady)
	cfg.Policy = sim.Policies()[0]
	cfg.Workload = row.Workload()
	var p50, p99 []float64
	for seed := range uint64(p.rounds) {
		calls := l.calls(rand.New(rand.NewPCG(seed, 0)), l.load, p.steady)
		for i := range calls {
			calls[i].Run += measured[seed].overhead
		}
		cfg.Workload.Calls = slices.Values(calls)
		r, err := sim.Run(cfg)
		if err != nil {
			return mediansOf(nil), err
		}
		p50 = append(p50, 1000*(r.ResponseP50-l.cpu).Seconds())
		p99 = append(p99, 1000*(r.ResponseP99-l.cpu).Seconds())
	}
	return medians{p50: median(p50), p99: median(p99)}, nil
}

// checkSimulator fails unless the percentiles of the whole response time agree to within a quarter.
func (l steadyLoad) checkSimulator(measured, simulated medians) error {
	own := 1000 * l.cpu.Seconds()
	differ := func(a, b float64) bool { return math.Abs((own+b)/(own+a)-1) > 0.25 }
	if differ(measured.p50, simulated.p50) || differ(measured.p99, simulated.p99) {
		return fmt.Errorf("real nodes have %v and the simulator %v", measured, simulated)
	}
	return nil
}

// proxyCPU returns the CPU time of the daemons or proxies, without the programs behind them.
func (s *server) proxyCPU() (sum time.Duration) {
	for _, pid := range s.proxies {
		sum += processCPU(pid)
	}
	return sum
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
	before := s.proxyCPU()
	start := time.Now()
	idleBefore, err := idleTime()
	if err != nil {
		return got, err
	}
	var work time.Duration
	parts := make([]delays, len(targets))
	var senders sync.WaitGroup
	for i, target := range targets {
		calls := l.calls(rand.New(rand.NewPCG(seed, uint64(i))), l.load/float64(len(targets)), length)
		for _, c := range calls {
			work += c.Run
		}
		senders.Go(func() { parts[i] = delaysOf(ctx, target, calls) })
	}
	senders.Wait()
	for _, part := range parts {
		got.early = append(got.early, part.early...)
		got.later = append(got.later, part.later...)
	}
	idleAfter, err := idleTime()
	if err != nil {
		return got, err
	}
	sent := max(len(got.early)+len(got.later), 1)
	used := latencyCPUs*time.Since(start) - (idleAfter - idleBefore)
	got.overhead = max(used-work, 0) / time.Duration(sent)
	got.cpu = 1000 * (s.proxyCPU() - before).Seconds() / float64(sent)
	return got, ctx.Err()
}

// idleTime returns how long the hosts' CPUs have been idle. The kernel times that, but only samples their use.
func idleTime() (time.Duration, error) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return 0, err
	}
	times, err := proc.Stat()
	var seconds float64
	for cpu := range int64(latencyCPUs) {
		seconds += times.CPU[cpu].Idle + times.CPU[cpu].Iowait
	}
	return time.Duration(seconds * float64(time.Second)), err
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
	if l.nodes == 1 && !l.half {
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
	for _, m := range b.cluster.members {
		s.proxies = append(s.proxies, m.pid())
	}
	code, err := b.writeCode(l.program)
	if err != nil {
		return nil, err
	}
	for i := range max(l.functions, 1) {
		name := fmt.Sprint("busy-", i)
		if err := b.runCLI(ctx, slices.Concat([]string{"deploy", name, code, "--yes"}, l.program.flags())...); err != nil {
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
			var proxy *exec.Cmd
			addr, err := s.listen(ctx, func(port int) *exec.Cmd {
				proxy = pinned(cpus, "env", fmt.Sprint("PORT=", port), "/usr/sbin/haproxy", "-db", "-f", config)
				return proxy
			})
			if err != nil {
				return nil, fmt.Errorf("start HAProxy: %w; run scripts/install-bench-deps", err)
			}
			s.proxies = append(s.proxies, proxy.Process.Pid)
			targets = append(targets, loadgen.Load{Addr: addr})
		}
	}
	return targets, nil
}
