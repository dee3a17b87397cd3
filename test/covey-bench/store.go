package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/covey-bench/grown"
)

const (
	storeCallers = 64
	// pacedRate is the rate of writes, and of the reads beside them, in a second.
	pacedRate = 200
	// trimPause lets Covey drop its change records, and return their space. That takes 15 s on
	// an idle machine. Until then the database is 2.9 times its items.
	trimPause = 45 * time.Second
)

// replicatedStore is a key-value store on three nodes. n numbers an item, as in package grown.
type replicatedStore interface {
	put(ctx context.Context, node, n int) error
	// get is linearizable, and returns the size of the answer.
	get(ctx context.Context, node, n int) (int, error)
	halt(node int)
	start(ctx context.Context, node int) error
	caughtUp(ctx context.Context, node int) error
	// files names the first node's database, and the directory that also holds its log.
	files() (state, all string)
	stop()
}

// storeFigures names what measureStore returns.
func storeFigures() []string {
	return []string{"puts a second", "gets a second", "database, bytes per byte of data", "with the log", "catching up, seconds"}
}

// compareStores puts a table beside etcd.
func (b *bench) compareStores(ctx context.Context) error {
	var rounds [2][]round
	startEtcd := func(ctx context.Context) (replicatedStore, error) { return b.startEtcd(ctx) }
	for range b.plan.rounds {
		for i, start := range []func(context.Context) (replicatedStore, error){b.startTable, startEtcd} {
			s, err := start(ctx)
			if err != nil {
				return err
			}
			values, err := measureStore(ctx, s, b.plan.puts)
			s.stop()
			if err != nil {
				return err
			}
			rounds[i] = append(rounds[i], round{values: values})
		}
	}
	for i, name := range storeFigures() {
		ours := medianOf(rounds[0], i)
		theirs := medianOf(rounds[1], i)
		b.report.add(row{Name: name, Cells: []cell{{"Covey", figure(ours, 1)}, {"etcd", figure(theirs, 1)}, {"ratio", figure(ours/theirs, 2)}}})
	}
	return nil
}

func measureStore(ctx context.Context, s replicatedStore, items int) ([]float64, error) {
	puts, err := timeEach(items, storeCallers, func(n int) error { return s.put(ctx, n%3, n) })
	if err != nil {
		return nil, err
	}
	written := time.Now()
	gets, err := timeEach(items, storeCallers, func(n int) error {
		size, err := s.get(ctx, n%3, n)
		if err == nil && size < grown.ValueBytes {
			return fmt.Errorf("item %d is missing", n)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if _, ours := s.(*coveyTable); ours {
		pause(ctx, trimPause-time.Since(written))
	}
	state, all := s.files()
	data := float64(items * (len(grown.Key(0)) + grown.ValueBytes))
	figures := []float64{
		float64(items) / puts.Seconds(), float64(items) / gets.Seconds(), float64(raftlog.DiskUsage(state)) / data, float64(raftlog.DiskUsage(all)) / data,
	}
	back, err := catchUp(ctx, s, items, items/2)
	return append(figures, back.Seconds()), err
}

// catchUp kills a node, adds items from first on, and times the node from its start until it has them.
func catchUp(ctx context.Context, s replicatedStore, first, missed int) (time.Duration, error) {
	s.halt(2)
	_, err := timeEach(missed, storeCallers, func(n int) error {
		return await(ctx, time.Minute, func() error { return s.put(ctx, n%2, first+n) }) // the node may have led
	})
	if err != nil {
		return 0, err
	}
	start := time.Now()
	if err := s.start(ctx, 2); err != nil {
		return 0, err
	}
	err = await(ctx, time.Minute, func() error { return s.caughtUp(ctx, 2) })
	return time.Since(start), err
}

// coveyTable is a replicatedStore on Covey.
type coveyTable struct {
	*nodes
	clients []*client.Client
}

func (b *bench) startTable(ctx context.Context) (replicatedStore, error) {
	on, err := startCluster(ctx, b.covey, b.dir, 3)
	if err != nil {
		return nil, err
	}
	t := &coveyTable{nodes: on}
	err = grown.Declare(ctx, on.client)
	for _, m := range on.members {
		c, clientErr := on.clientOf(m)
		t.clients = append(t.clients, c)
		err = errors.Join(err, clientErr)
	}
	_, leaderErr := on.groupLeader(ctx, "events")
	if err := errors.Join(err, leaderErr); err != nil {
		on.stop()
		return nil, err
	}
	return t, nil
}

func (t *coveyTable) put(ctx context.Context, node, n int) error {
	_, err := t.clients[node].PutItem(ctx, grown.App, grown.Table, grown.Key(n), grown.Value(n, 0), client.ItemWrite{})
	return err
}

func (t *coveyTable) get(ctx context.Context, node, n int) (int, error) {
	value, _, err := t.clients[node].Item(ctx, grown.App, grown.Table, grown.Key(n))
	return len(value), err
}

func (t *coveyTable) halt(node int) { t.members[node].kill() }

func (t *coveyTable) start(ctx context.Context, node int) error {
	return t.nodes.start(ctx, t.members[node])
}

func (t *coveyTable) caughtUp(ctx context.Context, node int) error {
	want, err := t.groups(ctx, t.members[0], "applied_index")
	if err != nil {
		return err
	}
	has, err := t.groups(ctx, t.members[node], "applied_index")
	if err == nil && has["events"] < want["events"] {
		return errors.New("the node is behind")
	}
	return err
}

func (t *coveyTable) files() (state, all string) {
	dir := filepath.Join(t.members[0].dir, "raft/events")
	return filepath.Join(dir, "events.db"), dir
}

// grownStore measures what the size of its store costs one node, and then three.
func (b *bench) grownStore(ctx context.Context) error {
	t := &coveyTable{nodes: b.cluster, clients: []*client.Client{b.cluster.client}}
	if err := grown.Declare(ctx, t.client); err != nil {
		return err
	}
	if _, err := t.client.PutItem(ctx, grown.App, grown.Quiet, "key", grown.Value(0, 0), client.ItemWrite{}); err != nil {
		return err
	}
	if err := t.deploy(ctx, "worker", b.echo, wire.FunctionSpec{Concurrency: 64}); err != nil {
		return err
	}
	small, err := b.queueRates(ctx)
	if err != nil {
		return err
	}
	t.members[0].terminate()
	if err := (grown.Data{Items: b.plan.items}).Fill(t.members[0].dir); err != nil {
		return err
	}
	var rounds []round
	for i := range b.plan.rounds {
		values, err := t.measureGrown(ctx, i, b.plan.steady/4)
		if err != nil {
			return err
		}
		rounds = append(rounds, round{values: values})
	}
	state, _ := t.files()
	cells := []cell{{"file, MiB", fmt.Sprint(raftlog.DiskUsage(state) >> 20)}}
	for i, title := range []string{"reading it, s", "cold start, s", "read p99, ms", "beside writes", "daemon, MiB"} {
		cells = append(cells, cell{title, figure(medianOf(rounds, i), 2)})
	}
	b.report.add(row{Name: fmt.Sprint(b.plan.items, " items"), Cells: cells})

	if err := t.start(ctx, 0); err != nil {
		return err
	}
	large, err := b.queueRates(ctx)
	if err != nil {
		return err
	}
	for i, name := range []string{"filling a queue, events a second", "draining it"} {
		before, after := medianOf(small, i), medianOf(large, i)
		b.report.add(row{Name: name, Cells: []cell{{"empty store", figure(before, 0)}, {"grown store", figure(after, 0)}, {"ratio", figure(after/before, 2)}}})
	}
	return b.readsOnThree(ctx, t)
}

// queueRates fills and drains a queue, and returns both rates for each round.
func (b *bench) queueRates(ctx context.Context) ([]round, error) {
	on := b.cluster
	if _, err := b.leader(ctx); err != nil {
		return nil, err
	}
	if err := on.createQueue(ctx, "backlog"); err != nil {
		return nil, err
	}
	var rounds []round
	for range 1 + b.plan.rounds { // the first warms up the function and the file
		filling, err := fill(ctx, on, "backlog", b.plan.backlog, eventBatch(backlogBytes))
		if err != nil {
			return nil, err
		}
		drained, err := drain(ctx, on, wire.TriggerSpec{Function: "worker", Queue: "backlog", Batch: batchEvents}, b.plan.backlog)
		if err != nil {
			return nil, err
		}
		if err := on.client.DeleteTrigger(ctx, "default", "backlog"); err != nil {
			return nil, err
		}
		rounds = append(rounds, round{values: []float64{float64(b.plan.backlog) / filling.Seconds(), drained.Value}})
	}
	return rounds[1:], nil
}

// readsOnThree adds two voters to the running node, and measures reads through all three.
func (b *bench) readsOnThree(ctx context.Context, t *coveyTable) error {
	if err := t.grow(ctx, 3); err != nil {
		return err
	}
	if err := t.awaitVoters(ctx, 3); err != nil {
		return err
	}
	for _, m := range t.members[1:] {
		c, err := t.clientOf(m)
		if err != nil {
			return err
		}
		defer c.Close()
		t.clients = append(t.clients, c)
	}
	var rounds []round
	for i := range b.plan.rounds {
		idle, busy, err := t.measureReads(ctx, b.plan.rounds+i, b.plan.steady/4)
		if err != nil {
			return err
		}
		rounds = append(rounds, round{values: []float64{idle, busy}})
	}
	idle := medianOf(rounds, 0)
	busy := medianOf(rounds, 1)
	b.report.add(row{Name: "three nodes", Cells: []cell{{"read p99, ms", figure(idle, 2)}, {"beside writes", figure(busy, 2)}, {"ratio", figure(busy/idle, 2)}}})
	return nil
}

// measureGrown starts the stopped node, and kills it at the end.
func (t *coveyTable) measureGrown(ctx context.Context, round int, length time.Duration) ([]float64, error) {
	state, _ := t.files()
	reading, err := timeCold(state, func() error { return readWhole(state) })
	if err != nil {
		return nil, err
	}
	starting, err := timeCold(state, func() error {
		return errors.Join(t.start(ctx, 0), await(ctx, 5*time.Minute, func() error { return t.readQuiet(ctx, 0) }))
	})
	if err != nil {
		return nil, err
	}
	defer t.halt(0)
	idle, busy, err := t.measureReads(ctx, round, length)
	return []float64{reading.Seconds(), starting.Seconds(), idle, busy, anonymous(t.members[0].pid()) / 1024}, err
}

// measureReads returns the p99 of reads of the quiet table, alone and beside writes to the grown one.
// Both go through all nodes in turn.
func (t *coveyTable) measureReads(ctx context.Context, round int, length time.Duration) (idle, busy float64, _ error) {
	count := int(length.Seconds() * pacedRate)
	read := func(n int) error { return t.readQuiet(ctx, n%len(t.clients)) }
	alone, err := paced(ctx, count, read)
	if err != nil {
		return 0, 0, err
	}
	var writes errgroup.Group
	writes.Go(func() error {
		_, err := paced(ctx, count, func(n int) error { return t.put(ctx, n%len(t.clients), round*count+n) })
		return err
	})
	beside, err := paced(ctx, count, read)
	return quantile(alone, 0.99), quantile(beside, 0.99), errors.Join(err, writes.Wait())
}

func (t *coveyTable) readQuiet(ctx context.Context, node int) error {
	_, _, err := t.clients[node].Item(ctx, grown.App, grown.Quiet, "key")
	return err
}

// paced makes calls at random times, pacedRate a second, and returns their durations in milliseconds.
func paced(ctx context.Context, count int, call func(n int) error) ([]float64, error) {
	took := make([]float64, count)
	var calls errgroup.Group
	due := time.Now()
	for n := range count {
		due = due.Add(time.Duration(rand.ExpFloat64() * float64(time.Second) / pacedRate))
		pause(ctx, time.Until(due))
		calls.Go(func() error {
			start := time.Now()
			err := call(n)
			took[n] = 1000 * time.Since(start).Seconds()
			return err
		})
	}
	return took, calls.Wait()
}

// timeCold drops a file from the page cache, and times do.
func timeCold(path string, do func() error) (time.Duration, error) {
	if out, err := exec.Command("dd", "of="+path, "oflag=nocache", "conv=notrunc,fdatasync", "count=0").CombinedOutput(); err != nil {
		return 0, fmt.Errorf("drop %s from the cache: %w: %s", path, err, out)
	}
	start := time.Now()
	err := do()
	return time.Since(start), err
}

func readWhole(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	for buffer := make([]byte, 1<<20); err == nil; {
		_, err = f.Read(buffer)
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
