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

// waitingHelp says how commands name what has messages.
const waitingHelp = `QUEUE is queue/NAME, trigger/NAME, async/FUNCTION for asynchronous calls, or
send/FUNCTION for what is sent to URLs; the kind can be left out where one has the name.`

// dlqCommand is `covey dlq`: what was given up, wherever it was.
func (a *app) dlqCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "dlq", Short: "Dead letters: events that were given up", Args: none, Long: `A message that was tried in vain, or grew too old, becomes a dead letter of its own queue
and stays until somebody deals with it.

` + waitingHelp}
	cmd.AddCommand(a.dlqListCommand(), a.browseCommand(true), a.redriveCommand(), a.purgeCommand(true))
	return cmd
}

func (a *app) dlqListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List queues that have dead letters",
		Example: "  covey dlq list\n  covey dlq list -a shop -o json",
		Args:    none,
		RunE: a.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			b, err := c.Backlog(cmd.Context(), a.appName)
			if err != nil {
				return fmt.Errorf("list dead letters: %w", err)
			}
			found := []wire.QueueStatus{}
			for _, q := range b.Queues {
				if q.Dead > 0 {
					found = append(found, q)
				}
			}
			if a.json() {
				return a.printJSON(found)
			}
			t := newTable("QUEUE", "DEAD")
			for _, q := range found {
				t.row(q.Kind+"/"+q.Name, q.Dead)
			}
			return t.write(a.env.Stdout)
		}),
	}
}

// waitingQueue finds the queue that an argument names.
func (a *app) waitingQueue(ctx context.Context, c *client.Client, arg string) (kind, name string, err error) {
	if kind, name, ok := strings.Cut(arg, "/"); ok {
		return kind, name, nil
	}
	b, err := c.Backlog(ctx, a.appName)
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
		return "", "", fmt.Errorf("nothing waits under the name %s in the app %s: %w", arg, a.appName, client.ErrNotFound)
	case 1:
		return kind, arg, nil
	}
	return "", "", usagef("%s is ambiguous: %s", arg, strings.Join(found, " or "))
}

// browseCommand is `covey dlq show` and `covey queue peek`.
func (a *app) browseCommand(dead bool) *cobra.Command {
	query := client.BrowseQuery{Dead: dead}
	cmd := &cobra.Command{
		Use: "peek [APP/]NAME", Short: "Look at messages without taking them",
		Example: "  covey queue peek orders --max 10",
		Args:    exactly(1, "NAME"), ValidArgsFunction: a.sourceNames("queue"),
	}
	if dead {
		cmd.Use, cmd.Short, cmd.Long = "show QUEUE", "Show dead letters, and why they were given up", waitingHelp
		cmd.Example = "  covey dlq show trigger/pack\n  covey dlq show pack --max 1 -o json"
		cmd.Args, cmd.ValidArgsFunction = exactly(1, "QUEUE"), a.deadNames()
	}
	cmd.RunE = a.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
		app, kind, name, err := a.waitingArg(cmd.Context(), c, args[0], dead)
		if err != nil {
			return err
		}
		page, err := c.Browse(cmd.Context(), app, kind, name, query)
		if err != nil {
			return fmt.Errorf("look at %s: %w", args[0], err)
		}
		return a.showStored(page)
	})
	cmd.Flags().IntVar(&query.Max, "max", 0, "how many at most (default 100)")
	cmd.Flags().Uint64Var(&query.After, "after", 0, "only those behind this number")
	return cmd
}

// showStored prints messages with where they are and why.
func (a *app) showStored(page *wire.StoredEvents) error {
	if a.json() {
		return a.printJSON(page)
	}
	for i := range page.Items {
		m := &page.Items[i]
		more := fmt.Sprintf(" #%d %s attempt=%d", m.Seq, m.State, m.Attempt)
		if m.Reason != "" {
			more += " reason=" + strconv.Quote(m.Reason)
		}
		if err := a.printEvent(&m.Event, more); err != nil {
			return err
		}
	}
	if page.More {
		a.say("there are more behind #%d", page.Items[len(page.Items)-1].Seq)
	}
	return nil
}

// waitingArg reads the argument of a command that is about dead letters of any queue, or
// about a queue that people made.
func (a *app) waitingArg(ctx context.Context, c *client.Client, arg string, any bool) (app, kind, name string, err error) {
	if any {
		kind, name, err = a.waitingQueue(ctx, c, arg)
		return a.appName, kind, name, err
	}
	app, name, err = a.function(arg)
	return app, "queue", name, err
}

func (a *app) redriveCommand() *cobra.Command {
	var seqs []uint
	cmd := &cobra.Command{
		Use: "redrive QUEUE", Short: "Have dead letters tried again", Long: waitingHelp,
		Example: "  covey dlq redrive trigger/pack\n  covey dlq redrive pack --seq 17",
		Args:    exactly(1, "QUEUE"), ValidArgsFunction: a.deadNames(),
		RunE: a.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			kind, name, err := a.waitingQueue(cmd.Context(), c, args[0])
			if err != nil {
				return err
			}
			moved, err := c.Redrive(cmd.Context(), a.appName, kind, name, numbers(seqs)...)
			if err != nil {
				return fmt.Errorf("redrive %s: %w", args[0], err)
			}
			return a.showMoved(moved, "that wait again")
		}),
	}
	cmd.Flags().UintSliceVar(&seqs, "seq", nil, "only the messages with these numbers")
	return cmd
}

// purgeCommand is `covey dlq purge` and `covey queue purge`.
func (a *app) purgeCommand(dead bool) *cobra.Command {
	var seqs []uint
	cmd := &cobra.Command{
		Use: "purge [APP/]NAME", Short: "Delete the messages of a queue that are not at work",
		Example: "  covey queue purge orders",
		Args:    exactly(1, "NAME"), ValidArgsFunction: a.sourceNames("queue"),
	}
	if dead {
		cmd.Use, cmd.Short, cmd.Long = "purge QUEUE", "Delete dead letters", waitingHelp
		cmd.Example = "  covey dlq purge trigger/pack\n  covey dlq purge pack --seq 17"
		cmd.Args, cmd.ValidArgsFunction = exactly(1, "QUEUE"), a.deadNames()
	}
	cmd.RunE = a.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
		app, kind, name, err := a.waitingArg(cmd.Context(), c, args[0], dead)
		if err != nil {
			return err
		}
		moved, err := c.Purge(cmd.Context(), app, kind, name, wire.Selection{Seqs: numbers(seqs), Dead: dead})
		if err != nil {
			return fmt.Errorf("purge %s: %w", args[0], err)
		}
		return a.showMoved(moved, "deleted")
	})
	cmd.Flags().UintSliceVar(&seqs, "seq", nil, "only the messages with these numbers")
	return cmd
}

func (a *app) showMoved(n uint64, what string) error {
	if a.json() {
		return a.printJSON(wire.Moved{Moved: n})
	}
	_, err := fmt.Fprintf(a.env.Stdout, "messages %s: %d\n", what, n)
	return err
}

func numbers(list []uint) []uint64 {
	out := make([]uint64, len(list))
	for i, n := range list {
		out[i] = uint64(n)
	}
	return out
}

// deadNames offers queues that have dead letters.
func (a *app) deadNames() cobra.CompletionFunc {
	return a.completed(func(ctx context.Context, c *client.Client) ([]string, error) {
		b, err := c.Backlog(ctx, a.appName)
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
