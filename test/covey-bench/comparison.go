package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
)

// comparison puts the same load on an app on each host.
type comparison struct {
	// hosts begins with Covey. Workers modules also run on workerd.
	hosts []host
	// rate is the calls per second, if the load has a rate.
	rate int
	// The first of the columns also gets a range, and selects the round for the note and the chart.
	columns []column
	measure func(context.Context, *server) (round, error)
}

// column is a figure by which hosts are compared.
type column struct {
	name           string
	format         func(float64) string
	higherIsBetter bool
}

// round is one measurement of one host.
type round struct {
	values []float64 // by column
	series []latencies
	note   string
}

// eachApp returns a part's step for each app.
func (b *bench) eachApp(part string, run func(context.Context, app) error) (steps []step) {
	for _, a := range apps() {
		steps = append(steps, step{name: part + " " + a.name, nodes: noNodes, run: func(ctx context.Context) error {
			if err := a.assemble(ctx, b.dir); err != nil {
				return err
			}
			return run(ctx, a)
		}})
	}
	return steps
}

// compareHosts adds a row for each host. The hosts take turns, with fresh processes in every round.
func (b *bench) compareHosts(ctx context.Context, a app, c comparison) error {
	if a.worker {
		c.hosts = append(c.hosts, onWorkerd)
	}
	rounds := map[host][]round{}
	for range b.plan.rounds {
		for _, h := range c.hosts {
			err := b.serve(ctx, a, h, func(s *server) error {
				r, err := c.measure(ctx, s)
				rounds[h] = append(rounds[h], r)
				return err
			})
			if err != nil {
				return fmt.Errorf("%s: %w", h, err)
			}
		}
	}
	b.report.add(c.rows(a.title, rounds)...)
	return ctx.Err()
}

func (c comparison) rows(title string, rounds map[host][]round) (rows []row) {
	for _, h := range c.hosts {
		sorted := slices.SortedFunc(slices.Values(rounds[h]), func(a, b round) int { return cmp.Compare(a.values[0], b.values[0]) })
		lowest := sorted[0]
		middle := sorted[len(sorted)/2]
		highest := sorted[len(sorted)-1]
		x := row{
			Name: title + " " + string(h), Callers: c.rate, Value: middle.values[0], Unit: c.columns[0].name,
			Series: middle.series, Cells: []cell{{"calls/s", whole(c.rate)}}, host: h, note: middle.note,
		}
		for i, col := range c.columns {
			x.Cells = append(x.Cells, cell{col.name, col.format(medianOf(sorted, i))})
			if i == 0 {
				x.Cells = append(x.Cells, cell{"range", col.format(lowest.values[0]) + " to " + col.format(highest.values[0])})
			}
		}
		rows = append(rows, x)
	}
	if losses := c.losses(rounds); losses != nil {
		rows[0].losses = title + ": " + strings.Join(losses, "; ") + "."
	}
	return rows
}

// losses names the best host for each column in which that is not Covey.
func (c comparison) losses(rounds map[host][]round) (losses []string) {
	for i, col := range c.columns {
		order := func(a, b host) int { return cmp.Compare(medianOf(rounds[a], i), medianOf(rounds[b], i)) }
		best := slices.MinFunc(c.hosts, order)
		if col.higherIsBetter {
			best = slices.MaxFunc(c.hosts, order)
		}
		ours := col.format(medianOf(rounds[onCovey], i))
		theirs := col.format(medianOf(rounds[best], i))
		if ours != theirs {
			losses = append(losses, fmt.Sprintf("%s %s, against %s %s", col.name, ours, theirs, best))
		}
	}
	return losses
}

func medianOf(rounds []round, column int) float64 {
	var values []float64
	for _, r := range rounds {
		values = append(values, r.values[column])
	}
	return median(values)
}
