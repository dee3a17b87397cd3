package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// While the cluster changes, steadyWriters each publish sequentially with
	// steadyPause between events. This is a steady load, not a saturating one.
	steadyWriters = 8
	steadyPause   = 10 * time.Millisecond
	// grownVoters is the number of voters in a large cluster.
	grownVoters = 5
)

// growth measures write stalls while the cluster grows. Starting daemons slows the
// whole machine, so a control run starts the same number of unrelated nodes.
// In a full run, the initial backlog exceeds what the log retains, so new members need a snapshot.
func (b *bench) growth(ctx context.Context) error {
	growing := b.cluster
	if err := growing.createQueue(ctx, "written"); err != nil {
		return err
	}
	if _, err := fill(ctx, growing, "written", b.plan.grownBacklog, eventBatch(eventBytes)); err != nil {
		return err
	}
	grown, err := measureStalls(ctx, growing, "growth", "while the cluster grows", func() error {
		for _, n := range b.plan.grown {
			if err := growing.grow(ctx, n); err != nil {
				return err
			}
			if err := growing.awaitVoters(ctx, min(n, grownVoters)); err != nil {
				return err
			}
		}
		return growing.caughtUp(ctx)
	})
	if err != nil {
		return err
	}
	none, err := measureStalls(ctx, growing, "growth_none", "while the same number of unrelated nodes start", func() error {
		return b.startOthers(ctx, len(growing.members)-1)
	})
	if err != nil {
		return err
	}
	none.Ratio = 1
	grown.Ratio = grown.Value / max(none.Value, 0.001)
	b.report.add(none, grown)
	return nil
}

// startOthers starts n single-node clusters in sequence and then stops them.
func (b *bench) startOthers(ctx context.Context, n int) error {
	for range n {
		other, err := startCluster(ctx, b.covey, b.dir, 1)
		if err != nil {
			return err
		}
		defer other.stop()
	}
	return nil
}

// measureStalls runs writers during an action and reports the slowest write.
func measureStalls(ctx context.Context, on *nodes, name, note string, action func() error) (row, error) {
	writing, stop := context.WithCancel(ctx)
	defer stop()
	writers := make([]writer, steadyWriters)
	for i := range writers {
		client, err := on.clientOf(on.members[0])
		if err != nil {
			return row{}, err
		}
		defer client.Close()
		writers[i].client = client
	}
	var all sync.WaitGroup
	for i := range writers {
		all.Go(func() { writers[i].run(writing) })
	}
	err := action()
	stop()
	all.Wait()
	var took []float64
	for _, w := range writers {
		err = errors.Join(err, w.err)
		took = append(took, w.took...)
	}
	if err != nil {
		return row{}, err
	}
	return row{
		Name: name, Callers: steadyWriters, Bytes: eventBytes, Unit: "ms", Value: quantile(took, 1),
		p50: median(took), p99: quantile(took, 0.99),
		note: fmt.Sprintf("the longest of %d writes %s, %d nodes at the end", len(took), note, len(on.members)),
	}, nil
}

// writer publishes events sequentially. Read its results only after run returns.
type writer struct {
	client *client.Client
	took   []float64 // each write, in milliseconds
	err    error
}

// run publishes until ctx is done. The client already retries, so any error is final.
func (w *writer) run(ctx context.Context) {
	event := wire.Publication{Event: wire.Event{ContentType: "text/plain", Text: strings.Repeat("e", eventBytes)}}
	for {
		started := time.Now()
		_, err := w.client.Publish(ctx, "default", "queue", "written", event)
		if ctx.Err() != nil {
			return
		}
		if w.err = err; err != nil {
			return
		}
		w.took = append(w.took, micros(time.Since(started))/1000)
		select {
		case <-time.After(steadyPause):
		case <-ctx.Done():
			return
		}
	}
}

// awaitVoters waits until each Raft group has the given number of voters.
func (c *nodes) awaitVoters(ctx context.Context, want int) error {
	return await(ctx, 90*time.Second, func() error {
		voters, err := c.groups(ctx, c.members[0], "voters")
		if err == nil && (int(voters["control"]) != want || int(voters["events"]) != want) {
			err = fmt.Errorf("want %d voters, got %v", want, voters)
		}
		return err
	})
}

// caughtUp waits until every member reaches the first member's current events index.
func (c *nodes) caughtUp(ctx context.Context) error {
	want, err := c.groups(ctx, c.members[0], "applied_index")
	if err != nil {
		return err
	}
	return await(ctx, 90*time.Second, func() error {
		for _, m := range c.members[1:] {
			have, err := c.groups(ctx, m, "applied_index")
			if err == nil && have["events"] < want["events"] {
				err = fmt.Errorf("%s has applied events index %v, want %v", m.name, have["events"], want["events"])
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}
