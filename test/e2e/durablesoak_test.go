package e2e

import (
	"crypto/rand"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/durabletest"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// Without COVEY_SOAK, the tests in this file run at a small size and only report their figures.

// sleeperCluster returns a cluster with the durable function "sleeper".
func sleeperCluster(t *testing.T, nodes int, spec wire.FunctionSpec) *cluster {
	testenv.Root(t)
	c := newCluster(t, nodes)
	c.deployDurable("sleeper", spec)
	c.awaitHealthy(nodes, formTime)
	return c
}

// startMany starts n executions of the sleeper, and returns their ARNs.
func (l lambdaAPI) startMany(n int, order durabletest.Order) []string {
	arns := make([]string, n)
	var starting errgroup.Group
	starting.SetLimit(64)
	for i := range arns {
		starting.Go(func() (err error) {
			arns[i], err = l.Start(l.bounded(), "sleeper", rand.Text(), order)
			return err
		})
	}
	check(l.t, starting.Wait())
	return arns
}

// park starts n executions, and returns once they all wait for a date.
func (l lambdaAPI) park(n int, until time.Time) []string {
	arns := l.startMany(n, durabletest.Order{Until: until.UnixMilli()})
	for _, arn := range arns {
		l.awaitSuspended(arn)
	}
	return arns
}

// lastEnd waits until all executions have succeeded. The sleeper fails if it resumes early.
func (l lambdaAPI) lastEnd(arns []string) time.Time {
	var last float64
	for _, arn := range arns {
		last = max(last, l.awaitStatus(arn, "SUCCEEDED", "1").EndTimestamp)
	}
	return time.UnixMilli(int64(1000 * last))
}

// outage kills all nodes, and starts them again at the given time.
func (c *cluster) outage(until time.Time) {
	for _, n := range c.nodes {
		n.kill()
	}
	time.Sleep(time.Until(until)) // sleeps through the outage
	for _, n := range c.nodes {
		n.launch()
	}
	for _, n := range c.nodes {
		n.awaitReady(n.running())
	}
}

func TestSoakExecutionsWaitOverARestart(t *testing.T) {
	testenv.Slow(t)
	waitOverARestart(t, sleeperCluster(t, 3, wire.FunctionSpec{}))
}

func TestSoakJavaScriptExecutionsWaitOverARestart(t *testing.T) {
	testenv.Slow(t)
	flags := sdkFlags(t, "nodejs")
	c := newCluster(t, 3)
	operator{t, c.nodes[0].dir}.do("deploy sleeper testdata/durable/nodejs --handler app.sleeper --concurrency 64 --set network=none %s", flags)
	c.awaitHealthy(3, formTime)
	waitOverARestart(t, c)
}

func waitOverARestart(t *testing.T, c *cluster) {
	l, n, tomorrow := c.lambda(t), testenv.Size(100, 10_000), time.Now().Add(24*time.Hour)
	// After a warm-up, a sample tells how long this machine needs to start them all.
	later := l.park(n/20, tomorrow)
	begun := time.Now()
	later = append(later, l.park(n/20, tomorrow)...)
	due := time.Now().Add(25*time.Since(begun) + 20*time.Second)
	arns := l.park(n, due)
	c.outage(time.Now())
	t.Logf("the nodes are back %v before the executions are due", time.Until(due))
	time.Sleep(time.Until(due)) // sleeps as the executions do
	rate := float64(n) / l.lastEnd(arns).Sub(due).Seconds()
	if t.Logf("%d executions finished at %.0f a second", n, rate); testenv.Soak() && rate < 100 {
		t.Error("want 100 a second")
	}
	for _, arn := range later {
		l.awaitSuspended(arn)
	}
}

func TestSoakExecutionsDueInAnOutageGoOnAtOnce(t *testing.T) {
	testenv.Slow(t)
	c := sleeperCluster(t, 3, wire.FunctionSpec{})
	l, due := c.lambda(t), time.Now().Add(20*time.Second)
	arns, back := l.park(100, due), due.Add(2*time.Second)
	c.outage(back)
	took := l.lastEnd(arns).Sub(back)
	if t.Logf("the last of 100 executions finished %v after the daemons were launched", took); testenv.Soak() && took > 10*time.Second {
		t.Error("want at most 10s")
	}
}

// Two nodes take turns, one with and one without open executions, because a machine's speed drifts
// by more than the limit while the executions start.
func TestSoakOpenExecutionsDoNotSlowEvents(t *testing.T) {
	testenv.Slow(t)
	empty, loaded := sleeperCluster(t, 1, wire.FunctionSpec{}), sleeperCluster(t, 1, wire.FunctionSpec{})
	var batch []wire.Publication
	deliver := func(c *cluster) (perSecond float64) {
		cl, batches, begun := c.client(), testenv.Size(2, 100), time.Now()
		for range batches {
			_, err := cl.Publish(t.Context(), "default", "queue", "other", batch...)
			check(t, err)
		}
		c.awaitEmpty("other")
		return float64(batches*len(batch)) / time.Since(begun).Seconds()
	}
	for _, c := range []*cluster{empty, loaded} {
		nodetest.Deploy(t, c.client(), "echo", builtExample("echo"), wire.FunctionSpec{})
		batch = c.subscribe("other", "echo", 100)
		t.Logf("before any execution: %.0f events a second", max(deliver(c), deliver(c)))
	}
	open := loaded.lambda(t).park(testenv.Size(200, 100_000), time.Now().Add(24*time.Hour))
	ratios := make([]float64, 11)
	for i := range ratios {
		without, with := deliver(empty), deliver(loaded)
		t.Logf("%.0f events a second without executions, %.0f with them", without, with)
		ratios[i] = with / without
	}
	slices.Sort(ratios)
	median := ratios[len(ratios)/2]
	if t.Logf("beside %d open executions, events have %.2f of their rate", len(open), median); testenv.Soak() && median < 0.9 {
		t.Error("want at least 0.9")
	}
}

// Snapshots bound the Raft log whatever it holds, so only the database decides.
func TestSoakRetentionStopsTheDiskGrowing(t *testing.T) {
	testenv.Slow(t)
	const padding = 8 << 10
	c := sleeperCluster(t, 1, wire.FunctionSpec{DurableRetentionMS: 1000})
	l, n, sizes := c.lambda(t), testenv.Size(50, 1000), make([]int, testenv.Size(2, 16))
	for i := range sizes {
		l.startMany(n, durabletest.Order{Before: "first", Seconds: 1, After: "last", Padding: padding})
		testenv.Within(t, executionTime, "the retention has passed", func() error {
			left, err := l.List(t.Context(), "sleeper")
			if len(left) > 0 {
				err = fmt.Errorf("%+v is left", left[0])
			}
			return err
		})
		sizes[i] = allocated(filepath.Join(c.nodes[0].dir, "raft/events/events.db"))
		t.Logf("after %d executions, the database has %d KiB and the node %d KiB", (i+1)*n, sizes[i]>>10, allocated(c.nodes[0].dir)>>10)
	}
	half := len(sizes) / 2
	if grown, written := sizes[len(sizes)-1]-sizes[half-1], half*n*2*padding; testenv.Soak() && grown > written/5 {
		t.Errorf("the second half wrote %d bytes of results, and the database grew by %d", written, grown)
	}
}

// allocated returns the bytes of disk that a file or a directory takes.
func allocated(path string) (bytes int) {
	_ = filepath.Walk(path, func(_ string, info fs.FileInfo, err error) error {
		if err == nil { // files come and go
			bytes += 512 * int(info.Sys().(*syscall.Stat_t).Blocks)
		}
		return nil
	})
	return bytes
}
