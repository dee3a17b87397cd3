package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// rentedPool is the label of the machines that join.
	rentedPool = "pool=rented"
	// rentedCall waits for a second.
	rentedCall = `{"ms":1000}`
)

// ephemeral has machines join during a map, and measures what they and their calls cost the leader.
func (b *bench) ephemeral(ctx context.Context) error {
	c := b.cluster
	servers := slices.Clone(c.members)
	defer func() { // after the servers, each would wait for a quorum
		for _, m := range c.members[len(servers):] {
			if m.proc != nil {
				m.kill()
			}
		}
	}()
	token, err := c.client.CreateJoinToken(ctx, wire.JoinTokenRequest{Ephemeral: true})
	if err != nil {
		return err
	}
	idleAlone := b.cpuOf(servers, func() { pause(ctx, 2*b.plan.idleWindow) })
	// The calls wait, because all nodes share this machine's CPUs. In the end each node has room for four.
	joining := b.sized(20)
	err = b.runCLI(ctx, "deploy", "task", b.handler(), "--runtime", "go", "--set", "network=none", "--set", "nodeSelector."+rentedPool,
		"--concurrency", "4", "--set", fmt.Sprint("maxInstances=", joining+1))
	if err != nil {
		return err
	}
	began := time.Now()
	if err := c.rent(ctx, token.Token, 1); err != nil {
		return err
	}
	if _, err := b.runMap(ctx, []string{rentedCall}); err != nil {
		return err
	}
	b.reportJoin("1 joins alone", []float64{time.Since(began).Seconds()})
	firsts, err := b.joinDuringMap(ctx, token.Token, joining)
	if err != nil {
		return err
	}
	b.reportJoin(fmt.Sprintf("%d join at once", joining), firsts)

	calls := b.sized(5000)
	var run batchRun
	busy := b.cpuOf(servers, func() { run, err = b.runMap(ctx, slices.Repeat([]string{"{}"}, calls)) })
	if err != nil || run.failed > 0 {
		return errors.Join(err, fmt.Errorf("%d calls failed", run.failed))
	}
	pause(ctx, b.plan.idleWindow)
	idle := b.cpuOf(servers, func() { pause(ctx, 2*b.plan.idleWindow) })
	perNode := (idle - idleAlone).Seconds() / (2 * b.plan.idleWindow).Seconds() / float64(joining+1)
	perCall := busy.Seconds() / float64(calls)
	b.report.add(row{Name: "the busiest server", Cells: []cell{
		{"% of a core for each idle node", figure(100*perNode, 2)},
		{"ms for each call", figure(1000*perCall, 2)},
		{"calls a second for each core", figure(1/perCall, 0)},
		{"nodes for each core, at 8 calls a second each", figure(1/(perNode+8*perCall), 0)},
	}})
	return nil
}

func (b *bench) reportJoin(name string, seconds []float64) {
	b.report.add(row{Name: name, Cells: []cell{
		{"first result, median s", figure(median(seconds), 1)}, {"slowest s", figure(slices.Max(seconds), 1)},
	}})
}

// cpuOf returns the most CPU time that one of the daemons uses during do. That is the leader.
func (b *bench) cpuOf(members []*member, do func()) time.Duration {
	used := make([]time.Duration, len(members))
	for i, m := range members {
		used[i] = processCPU(m.pid())
	}
	do()
	for i, m := range members {
		used[i] = processCPU(m.pid()) - used[i]
	}
	return slices.Max(used)
}

// rent starts n ephemeral nodes at once, and waits until their ports are open. They probe no other
// runtime, which would take each a second of this machine's CPUs.
func (c *nodes) rent(ctx context.Context, token string, n int) error {
	var starting errgroup.Group
	first := len(c.members)
	for range n {
		if _, err := c.add(); err != nil {
			return err
		}
	}
	for _, m := range c.members[first:] {
		starting.Go(func() error { return c.start(ctx, m, "--join", token, "--node-label", rentedPool, "--runtimes", "go") })
	}
	return starting.Wait()
}

// joinDuringMap starts n nodes once a map has its first result. It returns the seconds from then until
// the map has printed a result of each.
func (b *bench) joinDuringMap(ctx context.Context, token string, n int) ([]float64, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	cmd := exec.CommandContext(ctx, b.covey, "map", "task", "-o", "json", "--unordered", "--parallel", "200", "--data-dir", b.cluster.members[0].dir)
	cmd.Stdin = strings.NewReader(strings.Repeat(rentedCall+"\n", 75*n))
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	var joining errgroup.Group
	var began time.Time
	var earlier string
	firsts := map[string]float64{}
	for lines := json.NewDecoder(out); ; {
		var line struct{ Node string }
		if lines.Decode(&line) != nil {
			break
		}
		if began.IsZero() {
			began = time.Now()
			earlier = line.Node
			joining.Go(func() error { return b.cluster.rent(ctx, token, n) })
		}
		if _, seen := firsts[line.Node]; !seen && line.Node != earlier {
			firsts[line.Node] = time.Since(began).Seconds()
		}
	}
	if err := errors.Join(cmd.Wait(), joining.Wait()); err != nil {
		return nil, fmt.Errorf("map: %w", err)
	} else if len(firsts) != n {
		return nil, fmt.Errorf("only %d of %d nodes had a result", len(firsts), n)
	}
	return slices.Collect(maps.Values(firsts)), nil
}
