package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/test/covey-bench/loadgen"
)

// echoBody is the handler of the baseline, a bare net/http server.
func echoBody(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	w.Header().Set("Content-Length", fmt.Sprint(len(body)))
	_, _ = w.Write(body)
}

// serveHTTP prints its address and serves until ctx is done, over TLS if config is set.
func serveHTTP(ctx context.Context, port string, handler http.Handler, config *tls.Config) error {
	l, err := net.Listen("tcp", "127.0.0.1:"+port)
	if err != nil {
		return err
	}
	fmt.Println(l.Addr())
	// Load generators hang up in the middle of handshakes, which is not worth a log line.
	srv := &http.Server{Handler: handler, TLSConfig: config, ErrorLog: log.New(io.Discard, "", 0)}
	context.AfterFunc(ctx, func() { _ = srv.Close() })
	if config == nil {
		err = srv.Serve(l)
	} else {
		err = srv.ServeTLS(l, "", "")
	}
	if !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// startHello starts the baseline server in a separate process.
func startHello() (*proc, string, error) { return startServer("hello", "0") }

// startServer runs this program as a server and returns its address.
func startServer(args ...string) (*proc, string, error) {
	cmd := exec.Command(os.Args[0], args...)
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, "", err
	}
	p, err := start(cmd)
	if err != nil {
		return nil, "", err
	}
	var addr string
	if _, err := fmt.Fscanln(out, &addr); err != nil {
		p.kill()
		return nil, "", fmt.Errorf("start %s: %w", args[0], err)
	}
	return p, addr, nil
}

// target is one system under test.
type target struct {
	name string
	// run generates load, and cpu returns the target's cumulative CPU time.
	run func(ctx context.Context, callers, bytes int) (loadgen.Result, error)
	cpu func() time.Duration
	// callers, if set, overrides the number of callers in a comparison.
	callers int
	// reference makes this the baseline of the targets after it. The first target always is one.
	reference bool
	note      string
	// warmUps is the number of further runs to discard after the first. [bench.compare] counts it down.
	warmUps int
}

// calls measures the baseline, a direct plugin call, a local warm call and a one-hop
// call, interleaved. It then overloads the node.
func (b *bench) calls(ctx context.Context) error {
	if err := b.cluster.deploy(ctx, "echo", b.echo, wire.FunctionSpec{}); err != nil {
		return err
	}
	// Drain all but the first node, so that a call to the second takes exactly one hop.
	if err := b.cluster.drainOthers(ctx, true); err != nil {
		return err
	}
	hello, helloAddr, err := startHello()
	if err != nil {
		return err
	}
	defer hello.terminate()
	echo, err := startPlugin(b.echo)
	if err != nil {
		return err
	}
	defer echo.close()
	here := b.cluster.members[0]
	there := b.cluster.members[1]
	const path = "/v1/functions/echo/invocations"
	targets := []target{
		{name: "hello", run: b.http(helloAddr, "/"), cpu: func() time.Duration { return treeCPU(hello.pid()) }},
		{name: "plugin_call", run: echo.load(b.plan.each), cpu: echo.cpu},
		{name: "local_warm", run: b.http(here.api, path), cpu: func() time.Duration { return treeCPU(here.pid()) }},
		{name: "one_hop", run: b.http(there.api, path), cpu: func() time.Duration { return treeCPU(here.pid()) + treeCPU(there.pid()) }},
	}
	for _, bytes := range b.plan.bytes {
		for _, callers := range b.plan.callers {
			if err := b.compare(ctx, targets, callers, bytes); err != nil {
				return err
			}
		}
	}
	var crowds []target
	for _, callers := range []int{usualCallers, 500, 2000} {
		crowds = append(crowds, target{name: "many_callers", run: targets[2].run, cpu: targets[2].cpu, callers: callers})
	}
	return errors.Join(b.compare(ctx, crowds, 0, 100), b.cluster.drainOthers(ctx, false))
}

// http returns a load function that sends authenticated POST requests.
func (b *bench) http(addr, path string) func(context.Context, int, int) (loadgen.Result, error) {
	return func(ctx context.Context, callers, bytes int) (loadgen.Result, error) {
		return loadgen.Run(ctx, loadgen.Load{
			Addr: addr, Path: path, Body: make([]byte, bytes), WantBody: bytes, Callers: callers, Duration: b.plan.each,
			Header: []string{"Authorization: Bearer " + b.cluster.token, "Content-Type: application/octet-stream"},
		})
	}
}

// sample is one target's result in one round.
type sample struct{ rate, cpu, client, p50, p99 float64 }

// compare measures all targets at the same concurrency and payload size, over several
// rounds. Failed calls do not count towards a rate, and the row's note reports them.
func (b *bench) compare(ctx context.Context, targets []target, callers, bytes int) error {
	for i := range targets {
		for t := &targets[i]; t.warmUps >= 0; t.warmUps-- {
			if _, err := t.run(ctx, cmp.Or(t.callers, callers), bytes); err != nil {
				return fmt.Errorf("%s: %w", t.name, err)
			}
		}
	}
	samples := make([][]sample, len(targets))
	totals := make([]loadgen.Result, len(targets))
	for range b.plan.rounds {
		for i, t := range targets {
			before := t.cpu()
			r, err := t.run(ctx, cmp.Or(t.callers, callers), bytes)
			if err == nil {
				err = ctx.Err()
			}
			if err != nil {
				return fmt.Errorf("%s: %w", t.name, err)
			}
			if r.Calls == 0 {
				return errors.Join(fmt.Errorf("%s: no call succeeded", t.name), r.FirstError)
			}
			sum := &totals[i]
			sum.Calls = sum.Calls + r.Calls
			sum.Errors = sum.Errors + r.Errors
			sum.FirstError = cmp.Or(sum.FirstError, r.FirstError)
			samples[i] = append(samples[i], sample{
				rate: r.PerSecond(), cpu: micros(t.cpu()-before) / float64(max(r.Calls, 1)), client: micros(r.CPUPerCall()),
				p50: micros(r.P50) / 1000, p99: micros(r.P99) / 1000,
			})
		}
	}
	reference := samples[0]
	for i, t := range targets {
		if t.reference {
			reference = samples[i]
		}
		of := func(get func(sample) float64) []float64 {
			var xs []float64
			for _, s := range samples[i] {
				xs = append(xs, get(s))
			}
			return xs
		}
		rates := of(func(s sample) float64 { return s.rate })
		x := row{
			Name: t.name, Callers: cmp.Or(t.callers, callers), Bytes: bytes, Unit: "calls/s", Value: median(rates),
			CPUUS:       median(of(func(s sample) float64 { return s.cpu })),
			ClientCPUUS: median(of(func(s sample) float64 { return s.client })),
			p50:         median(of(func(s sample) float64 { return s.p50 })),
			p99:         median(of(func(s sample) float64 { return s.p99 })),
			spread:      [2]float64{quantile(rates, 0), quantile(rates, 1)},
		}
		x.Ratio, x.CPURatio = ratios(reference, samples[i])
		sum := totals[i]
		x.reference = t.reference
		x.note = strings.Trim(t.note+"; "+failureNote(sum.Errors, sum.Calls+sum.Errors, sum.FirstError), "; ")
		b.report.add(x)
	}
	return nil
}

// ratios returns the median per-round ratios to the baseline for throughput and CPU
// efficiency. Higher is better for both.
func ratios(reference, these []sample) (rate, cpu float64) {
	var rates, cpus []float64
	for i := range these {
		if reference[i].rate > 0 {
			rates = append(rates, these[i].rate/reference[i].rate)
		}
		if these[i].cpu > 0 {
			cpus = append(cpus, reference[i].cpu/these[i].cpu)
		}
	}
	return median(rates), median(cpus)
}

func micros(d time.Duration) float64 { return float64(d.Nanoseconds()) / 1000 }

// plugin is a function process that runs without a node or sandbox.
type plugin struct {
	proc *proc
	conn *plugins.Conn
}

// startPlugin starts a function process and connects to it.
func startPlugin(program string) (*plugin, error) {
	local, remote, err := plugins.Pair()
	if err != nil {
		return nil, err
	}
	defer remote.Close()
	cmd := exec.Command(program)
	cmd.ExtraFiles = []*os.File{remote}
	cmd.Env = plugins.Environment()
	p := &plugin{}
	if p.proc, err = start(cmd); err != nil {
		return nil, err
	}
	p.conn = plugins.NewConn(local, plugins.ConnConfig{})
	return p, nil
}

func (p *plugin) call(ctx context.Context, body []byte) error {
	reply, err := p.conn.Invoke(ctx, &plugins.Call{Invoke: frame.Invoke{RequestID: "bench", Attempt: 1}, Body: body})
	if err != nil {
		return err
	}
	defer reply.Release()
	if len(reply.Body) != len(body) {
		return fmt.Errorf("got a response of %d bytes, want %d", len(reply.Body), len(body))
	}
	return nil
}

func (p *plugin) close() {
	_ = p.conn.Close()
	p.proc.kill()
}

// cpu returns the plugin's CPU time. The caller's share is attributed to the load
// generator.
func (p *plugin) cpu() time.Duration { return treeCPU(p.proc.pid()) }

// load returns a load function that calls the plugin directly.
func (p *plugin) load(each time.Duration) func(context.Context, int, int) (loadgen.Result, error) {
	return func(ctx context.Context, callers, bytes int) (loadgen.Result, error) {
		body := make([]byte, bytes)
		return loadgen.Measure(ctx, callers, each, func() error { return p.call(ctx, body) })
	}
}
