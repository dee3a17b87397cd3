package cli

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// backlogCommands inspect, redrive and purge waiting messages and dead letters.
type backlogCommands struct{ *session }

// queueHelp documents the QUEUE argument.
const queueHelp = `QUEUE is queue/NAME, trigger/NAME, async/FUNCTION (asynchronous calls), send/FUNCTION
(requests to URLs) or run/FUNCTION (failed durable executions, which a redrive resumes).
You can omit the prefix if the name is unique.`

// dlqCommand is `covey dlq`, which covers the dead letters of every kind of queue.
func (g backlogCommands) dlqCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "dlq", Short: "Manage dead letters: events that could not be processed", Long: `A message that runs out of attempts or exceeds its maximum age becomes a dead letter.
It stays with its queue until you redrive or purge it.

` + queueHelp}
	cmd.AddCommand(g.dlqListCommand(), g.browseCommand(true), g.redriveCommand(), g.purgeCommand(true))
	return cmd
}

func (g backlogCommands) dlqListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List queues that have dead letters",
		Example: "  covey dlq list\n  covey dlq list -a shop -o json",
		Args:    none,
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			b, err := c.Backlog(cmd.Context(), g.appName)
			if err != nil {
				return fmt.Errorf("list dead letters: %w", err)
			}
			found := []wire.QueueStatus{}
			for _, q := range b.Queues {
				if q.Dead > 0 {
					found = append(found, q)
				}
			}
			t := newTable("QUEUE", "DEAD")
			for _, q := range found {
				t.row(q.Kind+"/"+q.Name, q.Dead)
			}
			return g.printTable(t, found)
		}),
	}
}

// resolveQueue resolves a QUEUE argument.
func (g backlogCommands) resolveQueue(ctx context.Context, c *client.Client, arg string) (kind, name string, err error) {
	if kind, name, ok := strings.Cut(arg, "/"); ok {
		if kind != "trigger" {
			return kind, name, nil
		}
		// A queue's trigger has no queue of its own. The caller's request reports any error.
		if t, err := c.Trigger(ctx, g.appName, name); err == nil && t.Queue != "" {
			return "queue", t.Queue, nil
		}
		return kind, name, nil
	}
	b, err := c.Backlog(ctx, g.appName)
	if err != nil {
		return "", "", fmt.Errorf("find %s: %w", arg, err)
	}
	var found []string
	for _, q := range b.Queues {
		if q.Name == arg {
			kind, found = q.Kind, append(found, q.Kind+"/"+q.Name)
		}
	}
	switch len(found) {
	case 0:
		return "", "", fmt.Errorf("queue %s in app %s: %w", arg, g.appName, client.ErrNotFound)
	case 1:
		return kind, arg, nil
	}
	return "", "", usagef("%s is ambiguous: %s", arg, strings.Join(found, " or "))
}

// browseCommand is `covey dlq show` and `covey queue peek`.
func (g backlogCommands) browseCommand(dead bool) *cobra.Command {
	query := client.BrowseQuery{Dead: dead}
	cmd := &cobra.Command{
		Use: "peek [APP/]NAME", Short: "Show messages without receiving them",
		Example: "  covey queue peek orders --limit 10",
		Args:    exactly(1, "NAME"), ValidArgsFunction: g.sourceNames("queue"),
	}
	if dead {
		cmd.Use, cmd.Short, cmd.Long = "show QUEUE", "Show dead letters and why they failed", queueHelp
		cmd.Example = "  covey dlq show trigger/pack\n  covey dlq show pack --limit 1 -o json"
		cmd.Args, cmd.ValidArgsFunction = exactly(1, "QUEUE"), g.deadNames()
	}
	cmd.RunE = g.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
		app, kind, name, err := g.queueArg(cmd.Context(), c, args[0], dead)
		if err != nil {
			return err
		}
		page, err := c.Browse(cmd.Context(), app, kind, name, query)
		if err != nil {
			return fmt.Errorf("list messages of %s: %w", args[0], err)
		}
		return g.showStored(page)
	})
	limitFlag(cmd, &query.Max, 100)
	cmd.Flags().Uint64Var(&query.After, "after", 0, "start after this sequence number")
	return cmd
}

// showStored prints messages with their state and failure reason.
func (g backlogCommands) showStored(page *wire.StoredEvents) error {
	if g.json() {
		return g.printJSON(page)
	}
	for i := range page.Items {
		m := &page.Items[i]
		more := fmt.Sprintf(" #%d %s attempt=%d", m.Seq, m.State, m.Attempt)
		if m.Reason != "" {
			more += " reason=" + strconv.Quote(m.Reason)
		}
		if err := g.printEvent(&m.Event, more); err != nil {
			return err
		}
	}
	if page.More {
		g.say("more messages follow #%d", page.Items[len(page.Items)-1].Seq)
	}
	return nil
}

// queueArg parses a queue argument. The dlq commands accept any kind of queue, and the
// others only user-created ones.
func (g backlogCommands) queueArg(ctx context.Context, c *client.Client, arg string, any bool) (app, kind, name string, err error) {
	if any {
		kind, name, err = g.resolveQueue(ctx, c, arg)
		return g.appName, kind, name, err
	}
	app, name, err = g.parseName(arg)
	return app, "queue", name, err
}

func (g backlogCommands) redriveCommand() *cobra.Command {
	var seqs []uint
	cmd := &cobra.Command{
		Use: "redrive QUEUE", Short: "Return dead letters to their queue for another try", Long: queueHelp,
		Example: "  covey dlq redrive trigger/pack\n  covey dlq redrive pack --seq 17",
		Args:    exactly(1, "QUEUE"), ValidArgsFunction: g.deadNames(),
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			kind, name, err := g.resolveQueue(cmd.Context(), c, args[0])
			if err != nil {
				return err
			}
			moved, err := c.Redrive(cmd.Context(), g.appName, kind, name, numbers(seqs)...)
			if err != nil {
				return fmt.Errorf("redrive %s: %w", args[0], err)
			}
			return g.showMoved(moved, "redriven")
		}),
	}
	cmd.Flags().UintSliceVar(&seqs, "seq", nil, "select only the messages with these sequence numbers")
	return cmd
}

// purgeCommand is `covey dlq purge` and `covey queue purge`.
func (g backlogCommands) purgeCommand(dead bool) *cobra.Command {
	var seqs []uint
	cmd := &cobra.Command{
		Use: "purge [APP/]NAME", Short: "Delete a queue's waiting messages",
		Example: "  covey queue purge orders",
		Args:    exactly(1, "NAME"), ValidArgsFunction: g.sourceNames("queue"),
	}
	if dead {
		cmd.Use, cmd.Short, cmd.Long = "purge QUEUE", "Delete dead letters", queueHelp
		cmd.Example = "  covey dlq purge trigger/pack\n  covey dlq purge pack --seq 17"
		cmd.Args, cmd.ValidArgsFunction = exactly(1, "QUEUE"), g.deadNames()
	}
	cmd.RunE = g.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
		app, kind, name, err := g.queueArg(cmd.Context(), c, args[0], dead)
		if err != nil {
			return err
		}
		moved, err := c.Purge(cmd.Context(), app, kind, name, wire.Selection{Seqs: numbers(seqs), Dead: dead})
		if err != nil {
			return fmt.Errorf("purge %s: %w", args[0], err)
		}
		return g.showMoved(moved, "deleted")
	})
	cmd.Flags().UintSliceVar(&seqs, "seq", nil, "select only the messages with these sequence numbers")
	return g.destructive(cmd, "delete messages from %s")
}

func (g backlogCommands) showMoved(n uint64, what string) error {
	if g.json() {
		return g.printJSON(wire.Moved{Moved: n})
	}
	_, err := fmt.Fprintf(g.env.Stdout, "messages %s: %d\n", what, n)
	return err
}

func numbers(list []uint) []uint64 {
	out := make([]uint64, len(list))
	for i, n := range list {
		out[i] = uint64(n)
	}
	return out
}

// deadNames completes the names of queues that have dead letters.
func (g backlogCommands) deadNames() cobra.CompletionFunc {
	return g.completer(func(ctx context.Context, c *client.Client) ([]string, error) {
		b, err := c.Backlog(ctx, g.appName)
		if err != nil {
			return nil, err
		}
		var names []string
		for _, q := range b.Queues {
			if q.Dead > 0 {
				names = append(names, q.Kind+"/"+q.Name)
			}
		}
		return names, nil
	})
}

// backlogCommand is `covey events backlog`.
func (g backlogCommands) backlogCommand() *cobra.Command {
	return &cobra.Command{
		Use: "backlog [QUEUE]", Short: "Show the backlog of all queues, or the messages in one",
		Long:    queueHelp,
		Example: "  covey events backlog\n  covey events backlog -a shop -o json\n  covey events backlog trigger/pack",
		Args:    between(0, 1, "an optional QUEUE"),
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if len(args) > 0 {
				return g.showWaiting(cmd.Context(), c, args[0])
			}
			b, err := c.Backlog(cmd.Context(), g.appName)
			if err != nil {
				return fmt.Errorf("read backlog: %w", err)
			}
			if g.json() {
				return g.printJSON(b)
			}
			t := newTable("QUEUE", "READY", "DELAYED", "IN FLIGHT", "DEAD", "SIZE", "OLDEST")
			for _, q := range b.Queues {
				oldest := cell(q.Oldest)
				if q.Oldest.IsZero() {
					oldest = "-"
				}
				t.row(q.Kind+"/"+q.Name, q.Ready, q.Delayed, q.Leased, q.Dead, size(q.Bytes), oldest)
			}
			return t.write(g.env.Stdout)
		}),
	}
}

// showWaiting prints the messages in one queue.
func (g backlogCommands) showWaiting(ctx context.Context, c *client.Client, queue string) error {
	kind, name, err := g.resolveQueue(ctx, c, queue)
	if err != nil {
		return err
	}
	page, err := c.Browse(ctx, g.appName, kind, name, client.BrowseQuery{})
	if err != nil {
		return fmt.Errorf("list messages of %s: %w", queue, err)
	}
	return g.showStored(page)
}
