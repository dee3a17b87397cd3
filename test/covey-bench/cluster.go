package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/node/client/wire"
)

// leaderKills measures the time from kill -9 of the control leader to the next
// successful write.
func (b *bench) leaderKills(ctx context.Context) error {
	if err := b.cluster.deploy(ctx, "aliased", b.echo, wire.FunctionSpec{}); err != nil {
		return err
	}
	var took []float64
	for i := range b.plan.kills {
		if err := b.cluster.settled(ctx); err != nil {
			return err
		}
		leader, err := b.leader(ctx)
		if err != nil {
			return err
		}
		started := time.Now()
		leader.kill()
		err = await(ctx, 30*time.Second, func() error {
			short, cancel := context.WithTimeout(ctx, 5*time.Second)
			defer cancel()
			_, err := b.cluster.client.PutAlias(short, "default", "aliased", fmt.Sprintf("kill-%d", i), wire.AliasChange{Version: 1}, 0)
			return err
		})
		if err != nil {
			return fmt.Errorf("no write after the leader was killed: %w", err)
		}
		took = append(took, time.Since(started).Seconds())
		if err := b.cluster.start(ctx, leader); err != nil {
			return err
		}
	}
	b.report.add(row{
		Name: "leader_kill", Unit: "s", Value: median(took), p50: 1000 * median(took), p99: 1000 * quantile(took, 1),
		spread: [2]float64{quantile(took, 0), quantile(took, 1)}, note: fmt.Sprintf("median of %d; p99 is the worst", len(took)),
	})
	return b.cluster.settled(ctx)
}

// eventsLeaderKills measures the time from kill -9 of the events leader to the next
// accepted event.
func (b *bench) eventsLeaderKills(ctx context.Context) error {
	const queue = "kills"
	if _, err := b.cluster.client.PutSource(ctx, "default", "queue", queue, wire.SourceSpec{}, 0); err != nil {
		return err
	}
	var took []float64
	for range b.plan.kills {
		leader, err := b.cluster.groupLeader(ctx, "events")
		if err != nil {
			return err
		}
		if err := awaitPublish(ctx, b.cluster, queue); err != nil {
			return err
		}
		seconds, err := b.failoverTime(ctx, leader, queue)
		if err != nil {
			return err
		}
		took = append(took, seconds)
		if err := b.cluster.start(ctx, leader); err != nil {
			return err
		}
	}
	b.report.add(row{
		Name: "events_leader_kill", Unit: "s", Value: median(took), p50: 1000 * median(took), p99: 1000 * quantile(took, 1),
		spread: [2]float64{quantile(took, 0), quantile(took, 1)}, note: fmt.Sprintf("median of %d; p99 is the worst", len(took)),
	})
	return b.cluster.settled(ctx)
}

// failoverTime kills a member and returns the seconds until another one accepts an
// event.
func (b *bench) failoverTime(ctx context.Context, killed *member, queue string) (float64, error) {
	others := slices.DeleteFunc(slices.Clone(b.cluster.members), func(m *member) bool { return m == killed })
	client, err := b.cluster.clientOf(others[0])
	if err != nil {
		return 0, err
	}
	defer client.Close()
	if _, err := client.Status(ctx); err != nil { // establish the connection first
		return 0, err
	}
	started := time.Now()
	killed.kill()
	err = await(ctx, 30*time.Second, func() error {
		_, err := client.Publish(ctx, "default", "queue", queue, wire.Publication{Event: wire.Event{Text: "{}"}})
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("no event accepted after the leader was killed: %w", err)
	}
	return time.Since(started).Seconds(), nil
}

// leader waits for a control leader and returns it.
func (b *bench) leader(ctx context.Context) (*member, error) {
	var leader *member
	err := await(ctx, 20*time.Second, func() error {
		list, err := b.cluster.client.Nodes(ctx)
		if err != nil {
			return err
		}
		for _, n := range list {
			for _, m := range b.cluster.members {
				if n.Leader && n.Name == m.name {
					leader = m
					return nil
				}
			}
		}
		return errors.New("no leader")
	})
	return leader, err
}

// fillerNodes brings the cluster to five voters and two standbys before the
// measurement, so that their cost is not attributed to observers.
const fillerNodes = 4

// observerCost measures the leader's CPU overhead from many observers.
func (b *bench) observerCost(ctx context.Context) error {
	few, err := b.join(ctx, "companions", fillerNodes)
	if err != nil {
		return err
	}
	defer few.terminate()
	if err := b.rolesSettled(ctx); err != nil {
		return err
	}
	leader, err := b.leader(ctx)
	if err != nil {
		return err
	}
	without, err := b.idleCPU(ctx, leader)
	if err != nil {
		return err
	}
	many, err := b.join(ctx, "observers", b.plan.observers)
	if err != nil {
		return err
	}
	defer many.terminate()
	// Wait for the join activity to subside, so that only the steady state is measured.
	<-time.After(b.plan.idleWindow / 2)
	with, err := b.idleCPU(ctx, leader)
	if err != nil {
		return err
	}
	b.report.add(row{
		Name: "observers", Callers: b.plan.observers, Unit: "% of a core", Value: with - without,
		note: fmt.Sprintf("leader of five voters and two standbys: %s %% with them, %s %% without", number(with), number(without)),
	})
	return nil
}

// join starts n more members in one separate process and waits until all have joined.
func (b *bench) join(ctx context.Context, dir string, n int) (*proc, error) {
	token, err := b.cluster.client.CreateJoinToken(ctx, wire.JoinTokenRequest{Uses: 1000})
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(os.Args[0], "observers", "-n", fmt.Sprint(n), "-dir", filepath.Join(b.dir, dir), "-join", token.Token)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	p, err := start(cmd)
	if err != nil {
		return nil, err
	}
	if line, err := bufio.NewReader(out).ReadString('\n'); err != nil || line != "ready\n" {
		p.terminate()
		return nil, fmt.Errorf("%s printed %q: %w", dir, line, err)
	}
	return p, nil
}

// rolesSettled waits for five voters and two standbys.
func (b *bench) rolesSettled(ctx context.Context) error {
	return await(ctx, 60*time.Second, func() error {
		list, err := b.cluster.client.Nodes(ctx)
		if err != nil {
			return err
		}
		roles := map[string]int{}
		for _, n := range list {
			roles[n.Role]++
		}
		if roles["voter"] != 5 || roles["standby"] != 2 {
			return fmt.Errorf("roles are %v", roles)
		}
		return nil
	})
}

// idleCPU returns an idle node's CPU use as a percentage of one core.
func (b *bench) idleCPU(_ context.Context, m *member) (float64, error) {
	before := treeCPU(m.pid())
	<-time.After(b.plan.idleWindow)
	return 100 * (treeCPU(m.pid()) - before).Seconds() / b.plan.idleWindow.Seconds(), nil
}

// runObservers runs many cluster members in this process. They have no executors but
// look like ordinary followers to the leader.
func runObservers(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet("observers", flag.ContinueOnError)
	n := flags.Int("n", 1, "number of members")
	dir := flags.String("dir", "", "data directory")
	token := flags.String("join", "", "join token")
	if err := flags.Parse(args); err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	var members []*cluster.Cluster
	for i := range *n {
		cfg := cluster.DefaultConfig()
		cfg.DataDir = filepath.Join(*dir, fmt.Sprint(i))
		cfg.Name = fmt.Sprintf("observer-%d", i)
		cfg.Peer = cluster.Endpoint{Bind: "127.0.0.1:0", Advertise: "127.0.0.1"}
		cfg.Gossip = cluster.Endpoint{Bind: "127.0.0.1:0", Advertise: "127.0.0.1"}
		cfg.APIAdvertise = "127.0.0.1:1"
		cfg.Info = cluster.NodeInfo{OS: "none", Arch: "none", CPUs: 1, MemoryBytes: 1 << 30}
		cfg.Logger = zerolog.Nop()
		cfg.Registerer = prometheus.NewRegistry()
		cfg.Exit = func(error) {}
		if err := os.MkdirAll(cfg.DataDir, 0o700); err != nil {
			return err
		}
		if err := cluster.Join(ctx, cfg, *token); err != nil {
			return err
		}
		c, err := cluster.Open(cfg)
		if err != nil {
			return err
		}
		members = append(members, c)
		group.Go(func() error { return errors.Join(c.Run(ctx), c.Close()) })
	}
	for _, c := range members {
		select {
		case <-c.Ready():
		case <-ctx.Done():
			return group.Wait()
		}
	}
	fmt.Println("ready")
	return group.Wait()
}
