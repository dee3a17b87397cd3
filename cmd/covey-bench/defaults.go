package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/covey-dev/covey/cmd/covey-bench/loadgen"
	"github.com/covey-dev/covey/node/client/wire"
)

// usualCallers is the load that the overload rows are compared with.
const usualCallers = 64

// warmUp is how long a new function gets that load before it is measured.
const warmUp = 4 * time.Second

// onOneNode returns a benchmark that runs part while all other nodes are drained.
func (b *bench) onOneNode(part func(context.Context, *member) error) func(context.Context) error {
	return func(ctx context.Context) error {
		if err := b.drainOthers(ctx, true); err != nil {
			return err
		}
		return errors.Join(part(ctx, b.cluster.members[0]), b.drainOthers(ctx, false))
	}
}

// defaults returns the benchmark of an echo function that is deployed without settings.
// It compares 64 callers with the baseline, and then 500 and 2,000 callers with 64.
func (b *bench) defaults(runtime string) func(context.Context) error {
	return b.onOneNode(func(ctx context.Context, here *member) error {
		if hosted, err := b.hosted(ctx, here); err != nil || !slices.Contains(hosted, runtime) {
			fmt.Fprintf(os.Stderr, " (no %s here)", runtime)
			return err
		}
		all := append(b.subjects(), subject{runtime: "go", file: b.echo})
		path, err := b.pack(all[slices.IndexFunc(all, func(s subject) bool { return s.runtime == runtime })])
		if err != nil {
			return err
		}
		name := "default-" + runtime
		if err := b.cluster.deploy(ctx, name, path, wire.FunctionSpec{Runtime: runtime}); err != nil {
			return err
		}
		load, err := b.warmLoad(ctx, here, name)
		if err != nil {
			return err
		}
		// Instances start, and V8 needs thousands of calls in each to compile the hot path.
		for began := time.Now(); time.Since(began) < warmUp; {
			if _, err := load(ctx, usualCallers, 0); err != nil {
				return err
			}
		}
		hello, addr, err := startHello()
		if err != nil {
			return err
		}
		defer hello.terminate()
		cpu := func() time.Duration { return treeCPU(here.pid()) }
		if err := b.compare(ctx, []target{
			{name: "hello_for_" + runtime, run: b.http(addr, "/"), cpu: func() time.Duration { return treeCPU(hello.pid()) }},
			{name: "default_" + runtime, run: load, cpu: cpu},
		}, usualCallers, len(payload())); err != nil {
			return err
		}
		var crowds []target
		for _, callers := range []int{usualCallers, 500, 2000} {
			crowds = append(crowds, target{name: "overload_" + runtime, run: load, cpu: cpu, callers: callers})
		}
		if err := b.compare(ctx, crowds, 0, len(payload())); err != nil {
			return err
		}
		return b.cluster.client.DeleteFunction(ctx, "default", name)
	})
}

// invocations returns a load of calls to a function, without callers or a duration.
func (b *bench) invocations(m *member, name string, body []byte) loadgen.Load {
	return loadgen.Load{
		Addr: m.api, Path: "/v1/functions/" + name + "/invocations", Body: body, WantBody: -1,
		Header: []string{"Authorization: Bearer " + b.cluster.token, "Content-Type: application/octet-stream"},
	}
}

// jump raises the rate of calls to a new function from 1 to 10,000 per second.
func (b *bench) jump(ctx context.Context, here *member) error {
	if err := b.cluster.deploy(ctx, "jump", b.echo, wire.FunctionSpec{}); err != nil {
		return err
	}
	load := b.invocations(here, "jump", payload())
	load.Callers, load.Rate, load.Duration = 1, 1, 3*time.Second
	quiet, err := loadgen.Run(ctx, load)
	if err := errors.Join(err, quiet.FirstError); err != nil {
		return err
	}
	load.Callers, load.Rate, load.Duration = 2000, 10_000, 4*b.plan.each
	r, err := loadgen.Run(ctx, load)
	if err != nil {
		return err
	}
	b.report.add(outcomeRows("jump", load, r)...)
	return b.cluster.client.DeleteFunction(ctx, "default", "jump")
}

// thumbnails sends 64 callers to a cold function that is heavy on CPU and memory. An
// instance that is killed for memory fails its calls, so it shows in the errors.
func (b *bench) thumbnails(ctx context.Context, here *member) error {
	photo, err := os.ReadFile("plugins/examples/thumbnail/testdata/photo.jpg")
	if err != nil {
		return err
	}
	if err := b.cluster.deploy(ctx, "thumbnail", filepath.Join(b.functions, "thumbnail"), wire.FunctionSpec{}); err != nil {
		return err
	}
	load := b.invocations(here, "thumbnail", photo)
	load.Callers, load.Duration = usualCallers, 6*b.plan.each
	r, err := loadgen.Run(ctx, load)
	if err != nil {
		return err
	}
	b.report.add(outcomeRows("thumbnail", load, r)...)
	return b.cluster.client.DeleteFunction(ctx, "default", "thumbnail")
}

// outcomeRows reports the rate and the errors of a single run.
func outcomeRows(name string, load loadgen.Load, r loadgen.Result) []row {
	note := fmt.Sprintf("%d of %d calls failed", r.Errors, r.Calls+r.Errors)
	if r.FirstError != nil {
		note += "; for example: " + r.FirstError.Error()
	}
	return []row{
		{
			Name: name, Callers: load.Callers, Bytes: len(load.Body), Unit: "calls/s", Value: r.PerSecond(),
			p50: micros(r.P50) / 1000, p99: micros(r.P99) / 1000,
		},
		{Name: name + "_errors", Callers: load.Callers, Bytes: len(load.Body), Unit: "calls", Value: float64(r.Errors), note: note},
	}
}
