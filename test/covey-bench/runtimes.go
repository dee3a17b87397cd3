package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/covey-bench/loadgen"
)

// subject is a runtime under test, with a small function and a floor: a comparable
// program that starts and exits without a node or sandbox.
type subject struct {
	label   string // overrides the runtime in row names
	runtime string
	command string
	file    string // name of the function's only file
	code    func() ([]byte, error)
	floor   []string
}

func (s subject) name() string { return cmp.Or(s.label, s.runtime) }

// text returns inline code.
func text(s string) func() ([]byte, error) { return func() ([]byte, error) { return []byte(s), nil } }

// file returns prebuilt code.
func file(path string) func() ([]byte, error) {
	return func() ([]byte, error) { return os.ReadFile(path) }
}

// subjects returns the runtimes to measure, other than plain Go functions.
func (b *bench) subjects() []subject {
	plugin := filepath.Join(b.functions, "grpc-plugin")
	return []subject{
		{
			runtime: "python", file: "main.py", code: text("def handler(event, context):\n    return event\n"),
			floor: []string{"/usr/bin/python3", "-I", "-S", "-c", "print(1)"},
		},
		{
			runtime: "nodejs", file: "index.js", code: text("exports.handler = async (event) => event\n"),
			floor: []string{"/usr/bin/node", "-e", "console.log(1)"},
		},
		{
			// This uses AWS's library, which exits immediately without a runtime API.
			runtime: "lambda", file: "bootstrap", code: file(filepath.Join(b.functions, "lambda-go")),
			floor: []string{filepath.Join(b.functions, "lambda-go")},
		},
		{runtime: "wasm", file: "hash.wasm", code: file("plugins/examples/hash-wasm/hash.wasm"), floor: []string{"/bin/true"}},
		{runtime: "exec", file: "note.txt", code: text("the handler is a host program\n"), command: "/bin/cat", floor: []string{"/bin/true"}},
		// Without the magic cookie, a stock go-plugin plugin exits at once.
		{label: "grpc_plugin", runtime: "go", file: plugin, floor: []string{plugin}},
	}
}

// payload returns a 100-byte event that every subject accepts.
func payload() []byte { return []byte(`{"pad":"` + strings.Repeat("x", 90) + `"}`) }

// runtimes returns a step for each subject.
func (b *bench) runtimes() (steps []step) {
	for _, s := range b.subjects() {
		steps = append(steps, step{name: "runtimes " + s.name(), nodes: 1, run: func(ctx context.Context) error { return b.subject(ctx, s) }})
	}
	return steps
}

// warmLoad returns a load function, after one call to learn the response size.
func (b *bench) warmLoad(ctx context.Context, m *member, name string) (func(context.Context, int, int) (loadgen.Result, error), error) {
	node, err := b.cluster.clientOf(m)
	if err != nil {
		return nil, err
	}
	defer node.Close()
	reply, err := node.Invoke(ctx, &client.Call{Function: name, Body: payload(), ContentType: "application/json"})
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context, callers, _ int) (loadgen.Result, error) {
		return loadgen.Run(ctx, loadgen.Load{
			Addr: m.api, Path: "/v1/functions/" + name + "/invocations", Body: payload(), WantBody: len(reply.Body),
			Callers: callers, Duration: b.plan.each,
			Header: []string{"Authorization: Bearer " + b.cluster.token, "Content-Type: application/json"},
		})
	}, nil
}

// drainOthers drains or resumes all nodes except the first.
func (c *nodes) drainOthers(ctx context.Context, drain bool) error {
	for _, m := range c.members[1:] {
		if err := c.client.Drain(ctx, m.name, drain); err != nil {
			return err
		}
	}
	return nil
}

// subject measures starts per second, cold starts, idle memory and warm throughput.
func (b *bench) subject(ctx context.Context, s subject) error {
	path, err := b.pack(s)
	if err != nil {
		return err
	}
	here := b.cluster.members[0]
	spec := wire.FunctionSpec{Runtime: s.runtime, Command: s.command, Concurrency: 1}
	if err := b.startRates(ctx, "starts_per_second_"+s.name(), path, spec); err != nil {
		return err
	}
	colds := names("cold", b.plan.colds+1)
	if err := b.cluster.deployAll(ctx, colds, path, spec); err != nil {
		return err
	}
	samples, err := measureColds(ctx, []*client.Client{b.cluster.client}, colds, func() (float64, error) { return execFloor(ctx, s.floor) })
	if err != nil {
		return err
	}
	b.report.add(samples[0].rows("exec_floor_"+s.name(), "cold_start_"+s.name(), filepath.Base(s.floor[0]))...)
	pss := instances(here.pid())
	b.report.add(row{Name: "instance_pss_" + s.name(), Unit: "MiB", Value: median(pss), spread: [2]float64{quantile(pss, 0), quantile(pss, 1)}})
	if s.runtime == "python" || s.runtime == "nodejs" {
		return nil // the part "paths" has their warm calls
	}
	spec.Concurrency = 16
	if err := b.cluster.deploy(ctx, "warm", path, spec); err != nil {
		return err
	}
	load, err := b.warmLoad(ctx, here, "warm")
	if err != nil {
		return err
	}
	hello, addr, err := startHello()
	if err != nil {
		return err
	}
	defer hello.terminate()
	return b.compare(ctx, []target{
		{name: "hello", run: b.http(addr, "/"), cpu: func() time.Duration { return treeCPU(hello.pid()) }},
		{name: "warm_" + s.name(), run: load, cpu: func() time.Duration { return treeCPU(here.pid()) }},
	}, 16, 100)
}

// startRates measures starts per second on the step's node, which must be fresh. With -baseline,
// it first does the same on a fresh node of that binary.
func (b *bench) startRates(ctx context.Context, name, path string, spec wire.FunctionSpec) (err error) {
	x := row{Name: name, Callers: starters, Unit: "starts/s"}
	old := 0.0
	if b.baseline != "" && slices.Contains([]string{"python", "nodejs", "lambda"}, spec.Runtime) {
		other, err := startCluster(ctx, b.baseline, b.dir, 1)
		if err == nil {
			old, err = b.startRate(ctx, other, path, spec)
			other.stop()
		}
		if err != nil {
			return fmt.Errorf("baseline: %w", err)
		}
	}
	if x.Value, err = b.startRate(ctx, b.cluster, path, spec); err != nil {
		return err
	}
	if old > 0 {
		x.Ratio = x.Value / old
		x.note = "the baseline binary started " + number(old) + " a second"
	}
	b.report.add(x)
	return nil
}

// names returns n numbered names.
func names(prefix string, n int) []string {
	all := make([]string, n)
	for i := range all {
		all[i] = fmt.Sprintf("%s-%d", prefix, i)
	}
	return all
}

// pack writes the subject's archive and returns its path.
func (b *bench) pack(s subject) (string, error) {
	if s.runtime == "go" {
		return s.file, nil // deployed without an archive
	}
	code, err := s.code()
	if err != nil {
		return "", err
	}
	var zip bytes.Buffer
	if err := archive.PackFile(&zip, s.file, bytes.NewReader(code), true); err != nil {
		return "", err
	}
	path := filepath.Join(b.dir, s.runtime+".zip")
	return path, os.WriteFile(path, zip.Bytes(), 0o644)
}

// execFloor runs a program and returns the elapsed milliseconds.
func execFloor(ctx context.Context, args []string) (float64, error) {
	started := time.Now()
	// Any exit status is fine, as long as the program started.
	if _, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil && !exited(err) {
		return 0, err
	}
	return micros(time.Since(started)) / 1000, nil
}

// exited reports whether err is a normal exit with a nonzero status.
func exited(err error) bool {
	exit, ok := errors.AsType[*exec.ExitError](err)
	return ok && exit.Exited()
}

// instances returns the PSS in MiB of each of a node's instances, including its init
// process. It skips parked shims.
func instances(node int) []float64 {
	var pss []float64
	for _, shim := range family()[node] {
		inside := descendants(shim)
		if len(inside) == 0 || command(inside[0]) == command(shim) {
			continue // a parked shim still runs the same program as its init
		}
		sum, _ := memory(shim)
		for _, pid := range inside {
			p, _ := memory(pid)
			sum += p
		}
		if sum > 0 {
			pss = append(pss, sum/1024)
		}
	}
	return pss
}

// command returns a process's command name.
func command(pid int) string {
	name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)) // empty if the process has exited
	return strings.TrimSpace(string(name))
}
