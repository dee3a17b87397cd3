package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// coldPause separates cold starts, so that background work from one does not affect the
// next.
const coldPause = 50 * time.Millisecond

// coldSamples holds times in milliseconds: first calls, warm calls to the same
// functions, their differences, and the floor.
type coldSamples struct{ cold, warm, added, floor []float64 }

// coldSubject is a program to cold-start. floor times it without a node, in milliseconds.
type coldSubject struct {
	name, program string
	spec          wire.FunctionSpec
	floor         func() (float64, error)
}

// colds measures cold-start overhead: a function's first call minus the median of the
// next five. All nodes but one are drained, and a discarded first start puts the code
// on that node. The floor is the same program without a node or sandbox, timed from
// fork to its first response. With -baseline, a cluster of that binary takes turns with this one.
func (b *bench) colds(ctx context.Context, s coldSubject) (err error) {
	clusters, stop, err := b.withBaseline(ctx)
	if err != nil {
		return err
	}
	defer stop()
	defer func() { err = errors.Join(err, b.cluster.drainOthers(ctx, false)) }()
	colds := names("cold", b.plan.colds+1)
	var firsts []*client.Client
	for _, on := range clusters {
		node, err := on.clientOf(on.members[0])
		if err != nil {
			return err
		}
		defer node.Close()
		if err := errors.Join(on.drainOthers(ctx, true), on.deployAll(ctx, colds, s.program, s.spec)); err != nil {
			return err
		}
		firsts = append(firsts, node)
	}
	samples, err := measureColds(ctx, firsts, colds, s.floor)
	if err != nil {
		return err
	}
	b.report.add(samples[0].rows("exec_floor_"+s.name, "cold_start_"+s.name, "same program, no node, no sandbox")...)
	for _, old := range samples[1:] {
		x := old.rows("", "cold_start_"+s.name+"_baseline", "")[1]
		x.note = fmt.Sprintf("the baseline binary; this one takes %.2f of its time", median(samples[0].added)/x.Value)
		b.report.add(x)
	}
	return nil
}

// withBaseline returns the cluster and, with -baseline, a second one of that binary. stop ends the second.
func (b *bench) withBaseline(ctx context.Context) (clusters []*nodes, stop func(), err error) {
	if b.baseline == "" {
		return []*nodes{b.cluster}, func() {}, nil
	}
	old, err := startCluster(ctx, b.baseline, b.dir, len(b.cluster.members))
	if err != nil {
		return nil, nil, fmt.Errorf("baseline: %w", err)
	}
	return []*nodes{b.cluster, old}, old.stop, nil
}

// measureColds cold-starts each function on each node, and returns the nodes' samples without the first.
// The nodes take turns to go first, so that neither always follows the other's background work.
func measureColds(ctx context.Context, nodes []*client.Client, names []string, floor func() (float64, error)) ([]coldSamples, error) {
	all := make([]coldSamples, len(nodes))
	for i, name := range names {
		for turn := range nodes {
			n := (i + turn) % len(nodes)
			<-time.After(coldPause)
			first, again, err := coldStart(ctx, nodes[n], name)
			if err != nil {
				return nil, err
			}
			<-time.After(coldPause)
			bare, err := floor()
			if err != nil {
				return nil, err
			}
			if f := &all[n]; i > 0 {
				f.cold = append(f.cold, first)
				f.warm = append(f.warm, again)
				f.added = append(f.added, first-again)
				f.floor = append(f.floor, bare)
			}
		}
	}
	return all, nil
}

// rows returns the floor and cold-start rows under the given names.
func (f *coldSamples) rows(floor, cold, floorNote string) []row {
	return []row{
		{
			Name: floor, Callers: 1, Bytes: 2, Unit: "ms", Value: median(f.floor), Ratio: 1,
			p50: median(f.floor), p99: quantile(f.floor, 0.99), note: floorNote,
		},
		{
			Name: cold, Callers: 1, Bytes: 2, Unit: "ms", Value: median(f.added), Ratio: median(f.added) / median(f.floor),
			p50: median(f.cold), p99: quantile(f.cold, 0.99), spread: [2]float64{quantile(f.added, 0), quantile(f.added, 1)},
			note: fmt.Sprintf("median of %d, over a warm call of %s ms", len(f.added), number(median(f.warm))),
		},
	}
}

// coldStart calls a function six times. It returns the first latency and the median of
// the rest, in milliseconds.
func coldStart(ctx context.Context, node *client.Client, name string) (first, again float64, err error) {
	var warm []float64
	for i := range 6 {
		took, reply, err := timed(ctx, node, name)
		if err != nil {
			return 0, 0, err
		}
		if reply.Cold != (i == 0) {
			return 0, 0, fmt.Errorf("call %d of %s: cold is %v", i+1, name, reply.Cold)
		}
		if i == 0 {
			first = took
		} else {
			warm = append(warm, took)
		}
	}
	return first, median(warm), nil
}

// timed calls a function and returns the latency in milliseconds.
func timed(ctx context.Context, through *client.Client, name string) (ms float64, reply *client.Reply, err error) {
	started := time.Now()
	reply, err = through.Invoke(ctx, &client.Call{Function: name, Body: []byte("{}")})
	return micros(time.Since(started)) / 1000, reply, err
}

func (b *bench) floor(ctx context.Context) (float64, error) {
	started := time.Now()
	p, err := startPlugin(b.echo)
	if err != nil {
		return 0, err
	}
	defer p.close()
	err = p.call(ctx, []byte("{}"))
	return micros(time.Since(started)) / 1000, err
}

// starters is the number of concurrent callers in a burst.
const starters = 8

// startRate returns the instance starts per second when callers cold-start many functions.
func (b *bench) startRate(ctx context.Context, on *nodes, program string, spec wire.FunctionSpec) (float64, error) {
	names := names("burst", b.plan.starts)
	if err := on.deployAll(ctx, names, program, spec); err != nil {
		return 0, err
	}
	pause(ctx, time.Second)                // lets the node prewarm
	queue := make(chan string, len(names)) // filled before the callers start
	for _, name := range names {
		queue <- name
	}
	close(queue)
	var mu sync.Mutex // guards errs
	var errs []error
	var wg sync.WaitGroup
	started := time.Now()
	for range starters {
		wg.Go(func() {
			for name := range queue {
				if _, _, err := timed(ctx, on.client, name); err != nil {
					mu.Lock()
					errs = append(errs, err)
					mu.Unlock()
				}
			}
		})
	}
	wg.Wait()
	return float64(len(names)) / time.Since(started).Seconds(), errors.Join(errs...)
}

// footprint is the resource use of idle nodes.
type footprint struct {
	rss  []float64 // per node, in MiB
	core float64   // median percentage of a core per node, including its instances
}

// starts measures idle nodes, cold starts of Go functions, and the idle instances that they leave.
func (b *bench) starts(ctx context.Context) error {
	fresh, err := b.footprint(ctx)
	echo := coldSubject{"go", b.echo, wire.FunctionSpec{MemoryBytes: 64 << 20}, func() (float64, error) { return b.floor(ctx) }}
	if err := errors.Join(err, b.colds(ctx, echo)); err != nil {
		return err
	}
	rate, err := b.startRate(ctx, b.cluster, echo.program, echo.spec)
	if err != nil {
		return err
	}
	b.report.add(row{Name: "starts_per_second", Callers: starters, Unit: "starts/s", Value: rate})
	var pss []float64
	for _, m := range b.cluster.members {
		pss = append(pss, instances(m.pid())...)
	}
	worked, err := b.footprint(ctx)
	if err != nil {
		return err
	}
	b.report.add(
		row{
			Name: "instance_pss", Unit: "MiB", Value: median(pss), spread: [2]float64{quantile(pss, 0), quantile(pss, 1)},
			note: fmt.Sprintf("median of %d instances of one program, each including its init process", len(pss)),
		},
		row{
			Name: "node_rss", Unit: "MiB", Value: median(fresh.rss), spread: [2]float64{quantile(fresh.rss, 0), quantile(fresh.rss, 1)},
			note: fmt.Sprintf("three nodes before the first deploy, %s %% of a core; at the end of this part %s MiB and %s %% with %d warm instances",
				number(fresh.core), number(median(worked.rss)), number(worked.core), len(pss)),
		},
	)
	return nil
}

// footprint samples the nodes over the idle window.
func (b *bench) footprint(ctx context.Context) (footprint, error) {
	var f footprint
	before := map[int]time.Duration{}
	for _, m := range b.cluster.members {
		_, r := memory(m.pid())
		f.rss = append(f.rss, r/1024)
		before[m.pid()] = treeCPU(m.pid())
	}
	select {
	case <-time.After(b.plan.idleWindow):
	case <-ctx.Done():
		return f, ctx.Err()
	}
	var cores []float64
	for _, m := range b.cluster.members {
		cores = append(cores, 100*(treeCPU(m.pid())-before[m.pid()]).Seconds()/b.plan.idleWindow.Seconds())
	}
	f.core = median(cores)
	return f, nil
}
