package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// backlogBytes is the payload size of each queued event.
const backlogBytes = 100

// waits is a backlog of calls that only wait. Its calls take turns to wait for these milliseconds.
type waits struct {
	name, about string
	events      int
	ms          []int
}

// waitingBacklogs returns a step for calls that are short, long, and of very unequal length.
func (b *bench) waitingBacklogs() (steps []step) {
	for _, w := range []waits{
		{"waiting", "100 ms", 50_000, []int{100}},
		{"long", "5 s", 10_000, []int{5000}},
		{"unequal", "10 ms, but every tenth time 2 s", 50_000, append(slices.Repeat([]int{10}, 9), 2000)},
	} {
		steps = append(steps, step{name: "backlog " + w.name, nodes: 1, run: func(ctx context.Context) error { return w.drain(ctx, b) }})
	}
	return steps
}

// drain drains a queue with the Node.js handler that waits, one event per call.
func (w waits) drain(ctx context.Context, b *bench) error {
	on := b.cluster
	events := b.sized(w.events/batchEvents) * batchEvents
	if err := errors.Join(b.deployWaiter(ctx, waiters()["nodejs"]), on.createQueue(ctx, "backlog")); err != nil {
		return err
	}
	batch := make([]wire.Publication, batchEvents)
	for i := range batch {
		batch[i].Event = wire.Event{ContentType: "application/json", Text: fmt.Sprintf(`{"ms":%d}`, w.ms[i%len(w.ms)])}
	}
	if _, err := fill(ctx, on, "backlog", events, batch); err != nil {
		return err
	}
	x, err := drain(ctx, on, wire.TriggerSpec{Function: "wait", Queue: "backlog"}, events)
	if err != nil {
		return err
	}
	x.Name = "backlog_drain_" + w.name
	x.note = x.note + ", one per call of the Node.js handler that waits " + w.about
	b.report.add(x)
	return nil
}

// backlog measures a large backlog on one node: fill rate, memory, restart time and
// drain rate.
func (b *bench) backlog(ctx context.Context) error {
	on := b.cluster
	if err := errors.Join(on.deploy(ctx, "worker", b.echo, wire.FunctionSpec{Concurrency: 64}), on.createQueue(ctx, "backlog")); err != nil {
		return err
	}
	node := on.members[0]
	before := anonymous(node.pid())
	filling, err := fill(ctx, on, "backlog", b.plan.backlog, eventBatch(backlogBytes))
	if err != nil {
		return err
	}
	full := anonymous(node.pid())
	restart, err := restartFull(ctx, on, node)
	if err != nil {
		return err
	}
	again := anonymous(node.pid())
	if _, err := b.leader(ctx); err != nil { // its election is no part of the drain
		return err
	}
	drained, err := drain(ctx, on, wire.TriggerSpec{Function: "worker", Queue: "backlog", Batch: batchEvents}, b.plan.backlog)
	if err != nil {
		return err
	}
	events := float64(b.plan.backlog)
	size := row{Callers: 1, Bytes: backlogBytes}
	add := func(name, unit string, value float64, note string) {
		size.Name = name
		size.Unit = unit
		size.Value = value
		size.note = note
		b.report.add(size)
	}
	add("backlog_fill", "events/s", events/filling.Seconds(), fmt.Sprintf("%d events, %d per request, sent sequentially", b.plan.backlog, batchEvents))
	add("backlog_memory", "B/event", (full-before)*1024/events,
		fmt.Sprintf("anonymous memory: %s MiB empty, %s with the full backlog, %s after a restart", number(before/1024), number(full/1024), number(again/1024)))
	add("backlog_restart", "s", restart.Seconds(), "from kill -9 with a full backlog to the next accepted event")
	add("backlog_drain", "events/s", drained.Value, fmt.Sprintf("%s, in batches of %d", drained.note, batchEvents))
	return nil
}

// createQueue creates a queue. It waits for the events group, which bootstraps shortly after the cluster.
func (c *nodes) createQueue(ctx context.Context, name string) error {
	if _, err := c.client.PutSource(ctx, "default", "queue", name, wire.SourceSpec{}, 0); err != nil {
		return err
	}
	return await(ctx, time.Minute, func() error { _, err := c.client.Backlog(ctx, "default"); return err })
}

// fill writes events into a queue in batches and returns how long it took.
func fill(ctx context.Context, on *nodes, queue string, events int, batch []wire.Publication) (time.Duration, error) {
	started := time.Now()
	for range events / len(batch) {
		if _, err := on.client.Publish(ctx, "default", "queue", queue, batch...); err != nil {
			return 0, err
		}
	}
	return time.Since(started), nil
}

// awaitPublish waits until a queue accepts an event.
func awaitPublish(ctx context.Context, on *nodes, queue string) error {
	return await(ctx, 5*time.Minute, func() error {
		_, err := on.client.Publish(ctx, "default", "queue", queue, wire.Publication{Event: wire.Event{Text: "{}"}})
		return err
	})
}

// restartFull kills and restarts a node, and returns the time until it accepts an
// event.
func restartFull(ctx context.Context, on *nodes, node *member) (time.Duration, error) {
	started := time.Now()
	node.kill()
	if err := on.start(ctx, node); err != nil {
		return 0, err
	}
	if err := awaitPublish(ctx, on, "backlog"); err != nil {
		return 0, fmt.Errorf("no event accepted after a restart: %w", err)
	}
	return time.Since(started), nil
}

// drain creates a trigger, and returns the rate at which it processes events within a minute.
func drain(ctx context.Context, on *nodes, trigger wire.TriggerSpec, events int) (row, error) {
	started := time.Now()
	if _, err := on.client.PutTrigger(ctx, "default", "backlog", trigger, 0); err != nil {
		return row{}, err
	}
	queues, err := on.awaitEmpty(ctx, trigger.Queue, time.Minute)
	done := events - pending(queues[trigger.Queue]) - int(queues[trigger.Queue].Dead)
	return row{Unit: "events/s", Value: float64(done) / time.Since(started).Seconds(), note: count(done) + " of " + count(events) + " events processed"}, err
}

// awaitEmpty waits until a queue is empty or the timeout has passed. It returns the last state of
// all queues, by name, or by KIND/NAME if Covey manages them.
func (c *nodes) awaitEmpty(ctx context.Context, queue string, timeout time.Duration) (map[string]wire.QueueStatus, error) {
	for end := time.Now().Add(timeout); ; pause(ctx, 20*time.Millisecond) {
		backlog, err := c.client.Backlog(ctx, "default")
		if err != nil {
			return nil, err
		}
		queues := map[string]wire.QueueStatus{}
		for _, q := range backlog.Queues {
			if q.Kind == "queue" {
				queues[q.Name] = q
			} else {
				queues[q.Kind+"/"+q.Name] = q
			}
		}
		if pending(queues[queue]) == 0 || time.Now().After(end) {
			return queues, nil
		}
	}
}

func pending(q wire.QueueStatus) int { return int(q.Ready + q.Delayed + q.Leased) }
