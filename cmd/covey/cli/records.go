package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// followWait is how long one request of a follower waits for a record.
const followWait = 20 * time.Second

// readCommand is `covey stream read`, and the same for other sources with records.
func (a *app) readCommand(kind string) *cobra.Command {
	var query client.ReadQuery
	var since time.Duration
	var follow bool
	example := trigger.Lookup(kind).Example
	cmd := &cobra.Command{
		Use: "read [APP/]NAME", Short: "Read events that are kept, without taking them from anybody",
		Example: "  covey " + kind + " read " + example + " --max 10\n  covey " + kind + " read " + example + " --since 1h --follow -o json",
		Args:    exactly(1, "NAME"), ValidArgsFunction: a.sourceNames(kind),
		RunE: a.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			app, name, err := a.function(args[0])
			if err != nil {
				return err
			}
			if since > 0 {
				query.Since = time.Now().Add(-since)
			}
			p := &recordPrinter{app: a}
			if follow {
				return p.follow(cmd.Context(), c, origin{app, kind, name}, query)
			}
			page, err := c.Read(cmd.Context(), app, kind, name, query)
			if err != nil {
				return fmt.Errorf("read %s %s: %w", kind, args[0], err)
			}
			return p.print(origin{app, kind, name}, page.Items)
		}),
	}
	f := cmd.Flags()
	f.Uint64Var(&query.From, "from", 0, "begin at this position (default the oldest)")
	f.DurationVar(&since, "since", 0, "begin so long ago")
	f.IntVar(&query.Max, "max", 0, "how many at most (default 100)")
	f.BoolVarP(&follow, "follow", "F", false, "go on as events come")
	return cmd
}

// origin names a source in an app.
type origin struct{ app, kind, name string }

// recordPrinter prints records of one or more sources. Safe for concurrent use.
type recordPrinter struct {
	app *app
	mu  sync.Mutex // one record at a time
}

// print writes records as lines of JSON, or as people like them.
func (p *recordPrinter) print(from origin, records []wire.StreamRecord) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range records {
		r := &records[i]
		if !p.app.json() {
			if err := p.app.printEvent(&r.Event, fmt.Sprintf(" %s/%s@%d", from.kind, from.name, r.Position)); err != nil {
				return err
			}
			continue
		}
		line := struct {
			Source string `json:"source"`
			*wire.StreamRecord
		}{from.kind + "/" + from.name, r}
		if err := json.NewEncoder(p.app.env.Stdout).Encode(line); err != nil {
			return err
		}
	}
	return nil
}

// follow prints records as they come, until ctx ends.
func (p *recordPrinter) follow(ctx context.Context, c *client.Client, from origin, query client.ReadQuery) error {
	query.Wait = followWait
	for ctx.Err() == nil {
		page, err := c.Read(ctx, from.app, from.kind, from.name, query)
		if err != nil {
			if ctx.Err() != nil {
				break
			}
			return fmt.Errorf("read %s %s: %w", from.kind, from.name, err)
		}
		if err := p.print(from, page.Items); err != nil {
			return err
		}
		// A position says more than a time, once there is one.
		if page.Next > 0 {
			query.From, query.Since = page.Next, time.Time{}
		}
	}
	return nil
}

// eventsCommand is `covey events`: the event plane across sources.
func (a *app) eventsCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "events", Short: "Watch events as they come, and what waits", Args: none}
	cmd.AddCommand(a.tailCommand(), a.backlogCommand())
	return cmd
}

// tailCommand is `covey events tail`. It sees sources that exist when it begins.
func (a *app) tailCommand() *cobra.Command {
	return &cobra.Command{
		Use: "tail [KIND/NAME…]", Short: "Show events of topics, buses, streams, buckets and tables as they come",
		Example: "  covey events tail\n  covey events tail bus/shop bucket/photos -o json",
		RunE: a.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			sources, err := a.tailed(cmd.Context(), c, args)
			if err != nil {
				return err
			}
			ctx, cancel := context.WithCancelCause(cmd.Context())
			defer cancel(nil)
			p := &recordPrinter{app: a}
			var all sync.WaitGroup
			for _, s := range sources {
				all.Go(func() { // ends with ctx
					if err := p.follow(ctx, c, s, client.ReadQuery{Since: time.Now()}); err != nil {
						cancel(err)
					}
				})
			}
			all.Wait()
			if cmd.Context().Err() != nil {
				return nil
			}
			return context.Cause(ctx)
		}),
	}
}

// tailed finds the sources to follow: those that were named, or all with records.
func (a *app) tailed(ctx context.Context, c *client.Client, args []string) ([]origin, error) {
	var found []origin
	for _, arg := range args {
		kind, name, ok := strings.Cut(arg, "/")
		if !ok || kind == "queue" {
			return nil, usagef("%q is none of topic/, bus/, stream/, bucket/ and table/NAME", arg)
		}
		found = append(found, origin{a.appName, kind, name})
	}
	if len(args) > 0 {
		return found, nil
	}
	sources, err := c.Sources(ctx, a.appName, "")
	if err != nil {
		return nil, fmt.Errorf("list sources: %w", err)
	}
	for _, s := range sources {
		if s.Kind != "queue" {
			found = append(found, origin{s.App, s.Kind, s.Name})
		}
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("the app %s has no topic, bus, stream, bucket or table: %w", a.appName, client.ErrNotFound)
	}
	return found, nil
}

// backlogCommand is `covey events backlog`.
func (a *app) backlogCommand() *cobra.Command {
	return &cobra.Command{
		Use: "backlog [QUEUE]", Short: "Count what waits, or show it and why it is tried again",
		Long:    waitingHelp,
		Example: "  covey events backlog\n  covey events backlog -a shop -o json\n  covey events backlog trigger/pack",
		Args:    between(0, 1, "a QUEUE or nothing"),
		RunE: a.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if len(args) > 0 {
				return a.showWaiting(cmd.Context(), c, args[0])
			}
			b, err := c.Backlog(cmd.Context(), a.appName)
			if err != nil {
				return fmt.Errorf("read backlog: %w", err)
			}
			if a.json() {
				return a.printJSON(b)
			}
			t := newTable("QUEUE", "READY", "DELAYED", "AT WORK", "DEAD", "SIZE", "OLDEST")
			for _, q := range b.Queues {
				oldest := cell(q.Oldest)
				if q.Oldest.IsZero() {
					oldest = "-"
				}
				t.row(q.Kind+"/"+q.Name, q.Ready, q.Delayed, q.Leased, q.Dead, size(q.Bytes), oldest)
			}
			return t.write(a.env.Stdout)
		}),
	}
}

// showWaiting prints what waits in one queue.
func (a *app) showWaiting(ctx context.Context, c *client.Client, queue string) error {
	kind, name, err := a.waitingQueue(ctx, c, queue)
	if err != nil {
		return err
	}
	page, err := c.Browse(ctx, a.appName, kind, name, client.BrowseQuery{})
	if err != nil {
		return fmt.Errorf("look at %s: %w", queue, err)
	}
	return a.showStored(page)
}
