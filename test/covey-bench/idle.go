package main

import (
	"context"
	"time"
)

// buildName completes a row's name for the i-th cluster of [bench.withBaseline].
func buildName(i int) string {
	if i > 0 {
		return ", baseline"
	}
	return ""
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
