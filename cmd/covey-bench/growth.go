package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// steadyWriters write one event after another while the cluster changes, steadyPause
	// apart: steady work, not the most that the machine can do.
	steadyWriters = 8
	steadyPause   = 10 * time.Millisecond
	// grownVoters is how many vote in a cluster that is large enough.
	grownVoters = 5
	// grownBacklog is how many events wait before: more than the log keeps, so that new
	// members need the whole state.
	grownBacklog = 100_000
)

// growth measures how long writers wait while their cluster grows. Daemons that start on the
// same machine slow everything down, so the same is measured on the grown cluster while as
// many nodes start that have nothing to do with it.
func (b *bench) growth(ctx context.Context) (err error) {
	dir, err := b.folder("growing")
	if err != nil {
		return err
	}
	growing, err := startCluster(ctx, b.covey, dir, 1)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, growing.stop()) }()
	if _, err := growing.client.PutSource(ctx, "default", "queue", "written", wire.SourceSpec{}, 0); err != nil {
		return err
	}
	if _, err := fill(ctx, growing, "written", grownBacklog, eventBytes); err != nil {
		return err
	}
	grown, err := pauses(ctx, growing, "growth", "while the cluster grows", func() error {
		for _, n := range b.plan.grown {
			if err := growing.grow(ctx, dir, n); err != nil {
				return err
			}
			if err := growing.voting(ctx, min(n, grownVoters)); err != nil {
				return err
			}
		}
		return growing.caughtUp(ctx)
	})
	if err != nil {
		return err
	}
	none, err := pauses(ctx, growing, "growth_none", "while as many nodes start that are no part of it", func() error {
		return b.startOthers(ctx, len(growing.members)-1)
	})
	if err != nil {
		return err
	}
	none.Ratio, grown.Ratio = 1, grown.Value/none.Value
	b.report.add(none, grown)
	return nil
}

// startOthers starts nodes that are clusters by themselves, one after another, and ends
// them when all are there.
func (b *bench) startOthers(ctx context.Context, n int) error {
	for i := range n {
		dir, err := b.folder(fmt.Sprint("apart-", i))
		if err != nil {
			return err
		}
		other, err := startCluster(ctx, b.covey, dir, 1)
		if err != nil {
			return err
		}
		defer other.stop()
	}
	return nil
}

// folder makes a folder for further nodes.
func (b *bench) folder(name string) (string, error) {
	dir := filepath.Join(b.dir, name)
	return dir, os.Mkdir(dir, 0o700)
}

// pauses runs writers while something happens, and tells how long one of them had to wait.
func pauses(ctx context.Context, on *nodes, name, note string, happens func() error) (row, error) {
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
	err := happens()
	stop()
	all.Wait()
	var took []float64
	for _, w := range writers {
		err, took = errors.Join(err, w.err), append(took, w.took...)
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

// writer writes one event after another. Its figures can be read when run has returned.
type writer struct {
	client *client.Client
	took   []float64 // each write, in milliseconds
	err    error
}

// run writes until ctx ends. The client tries again what was refused, so an error is the
// end of all patience.
func (w *writer) run(ctx context.Context) {
	event := wire.Publication{Event: wire.Event{ContentType: "text/plain", Text: strings.Repeat("e", eventBytes)}}
	for {
		begun := time.Now()
		_, err := w.client.Publish(ctx, "default", "queue", "written", event)
		if ctx.Err() != nil {
			return
		}
		if w.err = err; err != nil {
			return
		}
		w.took = append(w.took, micros(time.Since(begun))/1000)
		select {
		case <-time.After(steadyPause):
		case <-ctx.Done():
			return
		}
	}
}

// voting waits until so many members vote in each Raft group.
func (c *nodes) voting(ctx context.Context, want int) error {
	return await(ctx, 90*time.Second, func() error {
		voters, err := c.groups(ctx, c.members[0], "voters")
		if err == nil && (int(voters["control"]) != want || int(voters["events"]) != want) {
			err = fmt.Errorf("want %d voters, there are %v", want, voters)
		}
		return err
	})
}

// caughtUp waits until every member has the events that the first one has now.
func (c *nodes) caughtUp(ctx context.Context) error {
	want, err := c.groups(ctx, c.members[0], "applied_index")
	if err != nil {
		return err
	}
	return await(ctx, 90*time.Second, func() error {
		for _, m := range c.members[1:] {
			have, err := c.groups(ctx, m, "applied_index")
			if err == nil && have["events"] < want["events"] {
				err = fmt.Errorf("%s has the events up to %v, not %v", m.name, have["events"], want["events"])
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}
