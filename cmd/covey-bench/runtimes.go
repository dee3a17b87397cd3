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

	"github.com/covey-dev/covey/cmd/covey-bench/loadgen"
	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// subject is a runtime under test, with a small function and a floor: a comparable
// program that starts and exits without a node or sandbox.
type subject struct {
	label   string // overrides the runtime in row names
	runtime string
	handler string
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

// subjects returns the runtimes to measure, other than "go".
func (b *bench) subjects() []subject {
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
		{runtime: "exec", file: "note.txt", code: text("the handler is a host program\n"), handler: "/bin/cat", floor: []string{"/bin/true"}},
	}
}

// payload returns a 100-byte event that every subject accepts.
func payload() []byte { return []byte(`{"pad":"` + strings.Repeat("x", 90) + `"}`) }

func (b *bench) runtimes(ctx context.Context) error {
	return b.measureSubjects(ctx, "hello_for_runtimes", b.subjects()...)
}

// grpcPlugin measures a stock go-plugin plugin. Without the magic cookie it exits at once,
// which makes it its own floor.
func (b *bench) grpcPlugin(ctx context.Context) error {
	program := filepath.Join(b.functions, "grpc-plugin")
	return b.measureSubjects(ctx, "hello_for_grpc_plugin", subject{label: "grpc_plugin", runtime: "go", file: program, floor: []string{program}})
}

// measureSubjects measures cold starts, starts per second, idle memory and warm throughput.
// reference names the rows of the bare HTTP server.
func (b *bench) measureSubjects(ctx context.Context, reference string, subjects ...subject) (err error) {
	here := b.cluster.members[0]
	if err := b.drainOthers(ctx, true); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.drainOthers(ctx, false)) }()
	hosted, err := b.hosted(ctx, here)
	if err != nil {
		return err
	}
	hello, addr, err := startHello()
	if err != nil {
		return err
	}
	defer hello.terminate()
	warm := []target{{name: reference, run: b.http(addr, "/"), cpu: func() time.Duration { return treeCPU(hello.pid()) }}}
	for _, s := range subjects {
		if !slices.Contains(hosted, s.runtime) {
			fmt.Fprintf(os.Stderr, " (no %s here)", s.runtime)
			continue
		}
		if err := b.subject(ctx, here, s); err != nil {
			return fmt.Errorf("%s: %w", s.name(), err)
		}
		load, err := b.warmLoad(ctx, here, "warm-"+s.name())
		if err != nil {
			return fmt.Errorf("%s: %w", s.name(), err)
		}
		warm = append(warm, target{name: "warm_" + s.name(), run: load, cpu: func() time.Duration { return treeCPU(here.pid()) }})
	}
	for _, callers := range []int{1, 16} {
		if err := b.compare(ctx, warm, callers, 100); err != nil {
			return err
		}
	}
	return nil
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
func (b *bench) drainOthers(ctx context.Context, drain bool) error {
	for _, m := range b.cluster.members[1:] {
		if err := b.cluster.client.Drain(ctx, m.name, drain); err != nil {
			return err
		}
	}
	return nil
}

// hosted returns the runtimes that a node advertises.
func (b *bench) hosted(ctx context.Context, m *member) ([]string, error) {
	list, err := b.cluster.client.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	for _, n := range list {
		if n.Name == m.name {
			return n.Runtimes, nil
		}
	}
	return nil, fmt.Errorf("node %s is not in the list", m.name)
}

// subject measures everything for one runtime except warm throughput.
func (b *bench) subject(ctx context.Context, here *member, s subject) error {
	path, err := b.pack(s)
	if err != nil {
		return err
	}
	spec := wire.FunctionSpec{Runtime: s.runtime, Handler: s.handler, MemoryBytes: 256 << 20}
	node, err := b.cluster.clientOf(here)
	if err != nil {
		return err
	}
	defer node.Close()
	before := children(here.pid())

	colds := names("cold-"+s.name(), b.plan.colds+1)
	if err := b.deployAll(ctx, colds, path, spec); err != nil {
		return err
	}
	samples, err := measureColds(ctx, node, colds, func() (float64, error) { return execFloor(ctx, s.floor) })
	if err != nil {
		return err
	}
	b.report.add(samples.rows("exec_floor_"+s.name(), "cold_start_"+s.name(), strings.Join(s.floor, " "))...)
	pss := instances(here.pid(), before)
	b.report.add(row{
		Name: "instance_pss_" + s.name(), Unit: "MiB", Value: median(pss), spread: [2]float64{quantile(pss, 0), quantile(pss, 1)},
		note: fmt.Sprintf("median of %d, including prewarmed processes", len(pss)),
	})
	starts := names("burst-"+s.name(), b.plan.starts/2)
	if err := b.deployAll(ctx, starts, path, spec); err != nil {
		return err
	}
	rate, err := b.startAll(ctx, starts)
	if err != nil {
		return err
	}
	b.report.add(row{Name: "starts_per_second_" + s.name(), Callers: starters, Unit: "starts/s", Value: rate})
	spec.Concurrency = 16
	if err := b.deployAll(ctx, []string{"warm-" + s.name()}, path, spec); err != nil {
		return err
	}
	// Delete the functions so that their idle instances do not take memory from the
	// next measurement.
	for _, name := range append(colds, starts...) {
		if err := b.cluster.client.DeleteFunction(ctx, "default", name); err != nil {
			return err
		}
	}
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

func (b *bench) deployAll(ctx context.Context, names []string, path string, spec wire.FunctionSpec) error {
	for _, name := range names {
		if err := b.cluster.deploy(ctx, name, path, spec); err != nil {
			return fmt.Errorf("deploy %s: %w", name, err)
		}
	}
	return nil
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
// process. It skips parked shims and the processes in before.
func instances(node int, before []int) []float64 {
	var pss []float64
	for _, shim := range children(node) {
		inside := descendants(shim)
		if slices.Contains(before, shim) || len(inside) == 0 || command(inside[0]) == command(shim) {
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
