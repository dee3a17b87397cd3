package main

import (
	"context"
	"fmt"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/covey-bench/loadgen"
)

// quietRate is so few calls a second that each finds every process asleep, as most real calls do.
const quietRate = 100

// buildName completes a row's name for the i-th cluster of [bench.withBaseline].
func buildName(i int) string {
	if i > 0 {
		return ", baseline"
	}
	return ""
}

// callCosts holds the CPU microseconds that a call took in each round.
type callCosts struct{ daemon, instance, total []float64 }

// lambdaCost compares the CPU time of an empty Python handler under the runtimes python and lambda.
func (b *bench) lambdaCost(ctx context.Context) error {
	clusters, stop, err := b.withBaseline(ctx)
	if err != nil {
		return err
	}
	defer stop()
	runtimes := [...]string{"python", "lambda"}
	for _, c := range clusters {
		for _, runtime := range runtimes {
			if err := b.deployEmptyHandler(ctx, c, runtime); err != nil {
				return err
			}
		}
	}
	costs := make([][len(runtimes)]callCosts, len(clusters))
	for round := range 1 + b.plan.rounds {
		if round == 1 { // the first has started the instances
			clear(costs)
		}
		for i, c := range clusters {
			for j, runtime := range runtimes {
				if err := costs[i][j].measure(ctx, c.members[0], runtime, b.plan.idleWindow); err != nil {
					return fmt.Errorf("%s: %w", runtime, err)
				}
			}
		}
	}
	for i := range clusters {
		for j, cost := range costs[i] {
			total := median(cost.total)
			ratio := total / median(costs[i][0].total)
			b.report.add(row{Name: "`" + runtimes[j] + "`" + buildName(i), Value: total, Unit: "µs", Ratio: ratio, Cells: []cell{
				{"daemon", in("µs")(median(cost.daemon))},
				{"instance", in("µs")(median(cost.instance))},
				{"together", in("µs")(total)},
				{"ratio", number(ratio)},
			}})
		}
	}
	return nil
}

// deployEmptyHandler deploys a function and a public route, both with the name of the runtime.
func (b *bench) deployEmptyHandler(ctx context.Context, c *nodes, runtime string) error {
	code, err := b.pack(subject{runtime: runtime, file: "app.py", code: text("def handler(event, context):\n    return {'statusCode': 200, 'body': 'ok'}\n")})
	if err != nil {
		return err
	}
	if err := c.deploy(ctx, runtime, code, wire.FunctionSpec{Runtime: runtime, Handler: "app.handler"}); err != nil {
		return err
	}
	_, err = c.client.PutTrigger(ctx, "default", runtime, wire.TriggerSpec{Function: runtime, Route: "GET /" + runtime, Auth: "public"}, 0)
	return err
}

// measure adds one round of calls to a route.
func (c *callCosts) measure(ctx context.Context, m *member, route string, length time.Duration) error {
	load := loadgen.Load{Addr: m.api, Method: "GET", Path: "/app/default/" + route, WantBody: -1, Callers: 1}
	calls := int(quietRate * length.Seconds())
	total := -treeCPU(m.pid())
	daemon := -processCPU(m.pid())
	for _, o := range loadgen.Open(ctx, load, loadgen.Schedule{Rate: quietRate, Calls: calls, Timeout: time.Minute}) {
		if o.Err != nil {
			return o.Err
		}
	}
	daemon += processCPU(m.pid())
	total += treeCPU(m.pid())
	c.daemon = append(c.daemon, micros(daemon)/float64(calls))
	c.instance = append(c.instance, micros(total-daemon)/float64(calls))
	c.total = append(c.total, micros(total)/float64(calls))
	return nil
}

// idleCluster is the processes of a cluster, and the percentage of a core that each used in each round.
type idleCluster struct {
	name   string
	pids   [3]int
	shares [3][]float64
}

// idleCost compares three idle nodes with three idle members of etcd, over the same seconds.
func (b *bench) idleCost(ctx context.Context) error {
	clusters, stop, err := b.withBaseline(ctx)
	if err != nil {
		return err
	}
	defer stop()
	etcd, err := b.startEtcd(ctx)
	if err != nil {
		return err
	}
	defer etcd.stop()
	all := []*idleCluster{{name: "etcd"}}
	for j, m := range etcd.members {
		all[0].pids[j] = m.pid()
	}
	for i, c := range clusters {
		idle := &idleCluster{name: "Covey" + buildName(i)}
		for j, m := range c.members {
			idle.pids[j] = m.pid()
		}
		all = append(all, idle)
	}
	pause(ctx, 4*b.plan.idleWindow) // new nodes prewarm runtimes, and release memory
	for range b.plan.rounds {
		sampleIdle(ctx, all, 2*b.plan.idleWindow)
	}
	_, reference := all[0].summary()
	for _, c := range all {
		busiest, mean := c.summary()
		b.report.add(row{Name: c.name, Value: mean, Unit: "% of a core", Ratio: mean / reference, Cells: []cell{
			{"an idle member, on average", in("% of a core")(mean)},
			{"the busiest", in("%")(busiest)},
			{"ratio", number(mean / reference)},
		}})
	}
	return nil
}

// sampleIdle adds one round to each cluster.
func sampleIdle(ctx context.Context, clusters []*idleCluster, length time.Duration) {
	before := map[int]time.Duration{}
	for _, c := range clusters {
		for _, pid := range c.pids {
			before[pid] = treeCPU(pid)
		}
	}
	pause(ctx, length)
	for _, c := range clusters {
		for j, pid := range c.pids {
			c.shares[j] = append(c.shares[j], 100*(treeCPU(pid)-before[pid]).Seconds()/length.Seconds())
		}
	}
}

// summary returns the highest of the members' medians, and their mean.
func (c *idleCluster) summary() (busiest, mean float64) {
	for _, shares := range c.shares {
		busiest = max(busiest, median(shares))
		mean += median(shares) / float64(len(c.shares))
	}
	return busiest, mean
}
