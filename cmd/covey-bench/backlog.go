package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// backlogBytes is the payload size of each queued event.
const backlogBytes = 100

// backlog measures a large backlog on one node: fill rate, memory, restart time and
// drain rate.
func (b *bench) backlog(ctx context.Context) (err error) {
	dir, err := b.subdir("backlog")
	if err != nil {
		return err
	}
	on, err := startCluster(ctx, b.covey, dir, 1)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, on.stop()) }()
	if err := on.deploy(ctx, "worker", b.echo, wire.FunctionSpec{Concurrency: 64}); err != nil {
		return err
	}
	if _, err := on.client.PutSource(ctx, "default", "queue", "backlog", wire.SourceSpec{}, 0); err != nil {
		return err
	}
	node := on.members[0]
	before := anonymous(node.pid())
	filling, err := fill(ctx, on, "backlog", b.plan.backlog, backlogBytes)
	if err != nil {
		return err
	}
	full := anonymous(node.pid())
	restart, err := restartFull(ctx, on, node)
	if err != nil {
		return err
	}
	again := anonymous(node.pid())
	draining, err := drain(ctx, on)
	if err != nil {
		return err
	}
	events := float64(b.plan.backlog)
	size := row{Callers: 1, Bytes: backlogBytes}
	add := func(name, unit string, value float64, note string) {
		size.Name, size.Unit, size.Value, size.note = name, unit, value, note
		b.report.add(size)
	}
	add("backlog_fill", "events/s", events/filling.Seconds(), fmt.Sprintf("%d events, %d per request, sent sequentially", b.plan.backlog, batchEvents))
	add("backlog_memory", "B/event", (full-before)*1024/events,
		fmt.Sprintf("anonymous memory: %s MiB empty, %s with the full backlog, %s after a restart", number(before/1024), number(full/1024), number(again/1024)))
	add("backlog_restart", "s", restart.Seconds(), "from kill -9 with a full backlog to the next accepted event")
	add("backlog_drain", "events/s", events/draining.Seconds(), fmt.Sprintf("processed by a function in batches of %d", batchEvents))
	return nil
}

// fill writes events into a queue in batches and returns how long it took.
func fill(ctx context.Context, on *nodes, queue string, events, bytes int) (time.Duration, error) {
	// The events group bootstraps shortly after the cluster.
	if err := awaitPublish(ctx, on, queue); err != nil {
		return 0, err
	}
	batch := eventBatch(bytes)
	started := time.Now()
	for range events / batchEvents {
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

// drain processes the backlog with a function and returns how long it took.
func drain(ctx context.Context, on *nodes) (time.Duration, error) {
	started := time.Now()
	spec := wire.TriggerSpec{Function: "worker", Queue: "backlog", Batch: batchEvents}
	if _, err := on.client.PutTrigger(ctx, "default", "backlog", spec, 0); err != nil {
		return 0, err
	}
	err := await(ctx, time.Hour, func() error {
		left, err := on.client.Backlog(ctx, "default")
		if err != nil {
			return err
		}
		for _, q := range left.Queues {
			if n := q.Ready + q.Delayed + q.Leased; n > 0 {
				return fmt.Errorf("%d events are left in %s", n, q.Name)
			}
		}
		return nil
	})
	return time.Since(started), err
}
