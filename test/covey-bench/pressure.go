package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/covey-bench/loadgen"
)

const (
	// Each instance of the greedy app takes greedyMiB of its limit, after greedyDelay.
	greedyMiB, greedyLimitMiB = 52, 64
	// greedyDelay outlasts the 30 s in which a node admits only a few events while none has finished.
	greedyDelay = 45 * time.Second
	// The steady app's one instance is the largest on the node.
	steadyMiB, steadyLimitMiB = 250, 320
	steadyRate                = 200
	// pressureTimeout bounds the wait for the greedy app's events.
	pressureTimeout = time.Minute
)

// pressure lets the instances of one app outgrow the node at the same moment, while another app
// gets steady calls. It fails if the node killed no instance, because memory then never ran short.
func (b *bench) pressure(ctx context.Context) error {
	on := b.cluster
	events := 100 // not shrunk, because they must exceed the node's memory
	steadyEvent := fmt.Appendf(nil, `{"growMiB":%d}`, steadyMiB)
	if err := errors.Join(
		on.deploy(ctx, "greedy", b.handler(), wire.FunctionSpec{Concurrency: 1, MemoryBytes: greedyLimitMiB << 20, TimeoutMS: 120_000}),
		on.deploy(ctx, "steady/steady", b.handler(), wire.FunctionSpec{MemoryBytes: steadyLimitMiB << 20}),
		on.createQueue(ctx, "work"), on.createQueue(ctx, "done"),
	); err != nil {
		return err
	}
	if _, err := on.client.Invoke(ctx, &client.Call{App: "steady", Function: "steady", Body: steadyEvent}); err != nil {
		return err
	}
	trigger := wire.TriggerSpec{Function: "greedy", Queue: "work", OnSuccess: "queue/done", MinBackoffMS: 1000, MaxBackoffMS: 2000}
	if _, err := on.client.PutTrigger(ctx, "default", "work", trigger, 0); err != nil {
		return err
	}
	growAt := time.Now().Add(greedyDelay)
	event := wire.Event{ContentType: "application/json", Text: fmt.Sprintf(`{"growMiB":%d,"growAt":%d,"ms":1000}`, greedyMiB, growAt.UnixMilli())}
	if _, err := on.client.Publish(ctx, "default", "queue", "work", slices.Repeat([]wire.Publication{{Event: event}}, events)...); err != nil {
		return err
	}

	calling, stop := context.WithCancel(ctx)
	var caller sync.WaitGroup
	var outcomes []loadgen.Outcome
	caller.Go(func() {
		load := b.cluster.invocations(on.members[0], "steady/steady", steadyEvent)
		load.Callers = steadyRate
		schedule := loadgen.Schedule{Rate: steadyRate, Calls: steadyRate * int((greedyDelay + pressureTimeout).Seconds()), Timeout: spikeTimeout}
		outcomes = loadgen.Open(calling, load, schedule)
	})
	pause(ctx, time.Until(growAt)-200*time.Millisecond)
	grown := 0
	if f, err := on.client.Function(ctx, "default", "greedy"); err == nil && len(f.Placements) > 0 {
		grown = f.Placements[0].InFlight
	}
	queues, err := on.awaitEmpty(ctx, "work", pressureTimeout)
	stop()
	caller.Wait()

	failed, note := failures(outcomes)
	succeeded := share(len(outcomes)-failed, len(outcomes))
	daemon := "dead"
	if on.members[0].alive() {
		daemon = "alive"
	}
	x := row{Name: fmt.Sprintf("%d instances grow at once", events), Value: 100 * succeeded, Unit: "%", note: note, Cells: []cell{
		{"daemon", daemon},
		{"running when they grew", count(grown)},
		{"killed", on.killed(ctx, "default/greedy")},
		{"other app succeeded", percent(succeeded)},
		{"its instances killed", on.killed(ctx, "steady/steady")},
	}}
	if work, done := queues["work"], int(queues["done"].Ready); err == nil {
		x.Cells = append(x.Cells, cell{"events processed", count(done)}, cell{"dead-lettered", count(int(work.Dead))},
			cell{"unfinished", count(pending(work))}, cell{"lost", count(max(0, events-done-int(work.Dead)-pending(work)))})
	}
	b.report.add(x)
	if err != nil {
		return err
	}
	exits, err := on.exits(ctx, "default/greedy")
	if err == nil && exits["pressure"] == 0 {
		return fmt.Errorf("no instance was killed for memory pressure, with %d running when they grew", grown)
	}
	return err
}

// thumbnails sends 64 callers to a cold function that is heavy on CPU and memory.
func (b *bench) thumbnails(ctx context.Context) error {
	photo, err := os.ReadFile("plugins/examples/thumbnail/testdata/photo.jpg")
	if err != nil {
		return err
	}
	if err := b.cluster.deploy(ctx, "thumbnail", filepath.Join(b.functions, "thumbnail"), wire.FunctionSpec{}); err != nil {
		return err
	}
	load := b.cluster.invocations(b.cluster.members[0], "thumbnail", photo)
	load.Callers = b.sized(usualCallers)
	load.Duration = 8 * b.plan.each
	load.Header = load.Header[:1] // the body is not JSON
	r, err := loadgen.Run(ctx, load)
	if err != nil {
		return err
	}
	b.report.add(row{
		Name: "Thumbnail example", Value: r.PerSecond(), Unit: "calls/s", note: failureNote(r.Errors, r.Calls+r.Errors, r.FirstError),
		Cells: []cell{
			{"callers", count(load.Callers)},
			{"calls/s", number(r.PerSecond())},
			{"failed", count(r.Errors)},
			{"instances killed", b.cluster.killed(ctx, "default/thumbnail")},
		},
	})
	return nil
}

// killed returns how many of a function's instances on the first node did not end in an orderly way.
func (c *nodes) killed(ctx context.Context, function string) string {
	exits, err := c.exits(ctx, function)
	if err != nil {
		return "unknown"
	}
	delete(exits, "ended")
	sum := 0
	for _, n := range exits {
		sum += int(n)
	}
	return count(sum)
}

// exits returns how many of a function's instances on the first node have exited, by reason.
func (c *nodes) exits(ctx context.Context, function string) (map[string]float64, error) {
	return c.scrape(ctx, c.members[0], `covey_executor_exits_total{function="`+function+`",reason="`)
}
