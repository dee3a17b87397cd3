package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/covey-bench/loadgen"
)

const (
	// eventBytes is the payload size of each event.
	eventBytes = 1 << 10
	// batchEvents is the number of events in a batched request.
	batchEvents = 100
)

// events measures durable publish throughput on three nodes, and end-to-end delivery latency.
func (b *bench) events(ctx context.Context) error {
	if err := b.accepted(ctx, "on three nodes"); err != nil {
		return err
	}
	return b.delivery(ctx)
}

// accepted measures single and batched publishing to a queue with no consumer.
func (b *bench) accepted(ctx context.Context, where string) error {
	const queue = "accepted"
	on := b.cluster
	if err := on.createQueue(ctx, queue); err != nil {
		return err
	}
	batch := eventBatch(eventBytes)
	rows := []struct {
		name            string
		callers, events int
		run             func(callers int) (loadgen.Result, error)
	}{
		{"accepted_single", 64, 1, func(callers int) (loadgen.Result, error) {
			return loadgen.Run(ctx, loadgen.Load{
				Addr: on.members[0].api, Path: "/v1/apps/default/sources/queue/" + queue + "/events",
				Body: make([]byte, eventBytes), WantBody: -1, Callers: callers, Duration: b.plan.each,
				Header: []string{"Authorization: Bearer " + on.token, "Content-Type: application/octet-stream"},
			})
		}},
		{"accepted_batch", 8, batchEvents, func(callers int) (loadgen.Result, error) {
			return loadgen.Measure(ctx, callers, b.plan.each, func() error {
				_, err := on.client.Publish(ctx, "default", "queue", queue, batch...)
				return err
			})
		}},
	}
	rates := make([][]float64, len(rows))
	p50 := make([][]float64, len(rows))
	p99 := make([][]float64, len(rows))
	for range b.plan.rounds {
		for i, x := range rows {
			r, err := x.run(x.callers)
			if err == nil && r.Errors > 0 {
				err = fmt.Errorf("%d of %d requests failed; first error: %w", r.Errors, r.Errors+r.Calls, r.FirstError)
			}
			if err != nil {
				return fmt.Errorf("%s %s: %w", x.name, where, err)
			}
			rates[i] = append(rates[i], r.PerSecond()*float64(x.events))
			p50[i] = append(p50[i], micros(r.P50)/1000)
			p99[i] = append(p99[i], micros(r.P99)/1000)
		}
	}
	for i, x := range rows {
		b.report.add(row{
			Name: x.name, Callers: x.callers, Bytes: eventBytes, Unit: "events/s", Value: median(rates[i]),
			p50: median(p50[i]), p99: median(p99[i]), spread: [2]float64{quantile(rates[i], 0), quantile(rates[i], 1)},
			note: fmt.Sprintf("%s, %d per request", where, x.events),
		})
	}
	return on.client.DeleteSource(ctx, "default", "queue", queue, false)
}

// eventBatch returns a batch of events of the given size.
func eventBatch(bytes int) []wire.Publication {
	batch := make([]wire.Publication, batchEvents)
	for i := range batch {
		batch[i].ContentType = "text/plain"
		batch[i].Text = strings.Repeat("e", bytes)
	}
	return batch
}

// delivery measures the latency of single events in an idle cluster, from a topic
// through a function to its destination queue.
func (b *bench) delivery(ctx context.Context) error {
	cl := b.cluster.client
	if err := b.cluster.deploy(ctx, "heard", b.echo, wire.FunctionSpec{Concurrency: 64}); err != nil {
		return err
	}
	for kind, name := range map[string]string{"topic": "said", "queue": "done"} {
		if _, err := cl.PutSource(ctx, "default", kind, name, wire.SourceSpec{}, 0); err != nil {
			return err
		}
	}
	spec := wire.TriggerSpec{Function: "heard", Topic: "said", OnSuccess: "queue/done"}
	if _, err := cl.PutTrigger(ctx, "default", "said", spec, 0); err != nil {
		return err
	}
	var took []float64
	const warming = 10 // unmeasured events that start instances on the nodes
	for i := range b.plan.events + warming {
		started := time.Now()
		if _, err := cl.Publish(ctx, "default", "topic", "said", wire.Publication{Event: wire.Event{Text: "{}"}}); err != nil {
			return err
		}
		got, err := cl.Receive(ctx, "default", "done", wire.ReceiveRequest{WaitMS: 10_000})
		if err != nil || len(got) == 0 {
			return fmt.Errorf("event %d: no record within 10s: %w", i, err)
		}
		if i >= warming {
			took = append(took, micros(time.Since(started))/1000)
		}
		if err := cl.Settle(ctx, "default", "done", wire.Settlement{Lease: got[0].Lease, Verdict: "done"}); err != nil {
			return err
		}
	}
	b.report.add(row{
		Name: "event_round_trip", Callers: 1, Bytes: 2, Unit: "ms", Value: median(took), p50: median(took), p99: quantile(took, 0.99),
		note: "publish, invoke and receive the destination record: three quorum commits",
	})
	return nil
}
