package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

func plural(kind string) string {
	if strings.HasSuffix(kind, "s") {
		return kind + "es"
	}
	return kind + "s"
}

// sourceCommand is `covey queue`, `covey topic` and so on: what all kinds have, and what
// this one has besides.
func (a *app) sourceCommand(kind string, more ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: kind, Short: "Manage " + plural(kind) + ": " + trigger.Lookup(kind).Summary, Args: none}
	cmd.AddCommand(a.sourceCreateCommand(kind), a.sourceListCommand(kind), a.sourceShowCommand(kind), a.sourceDeleteCommand(kind))
	cmd.AddCommand(more...)
	return cmd
}

func (a *app) sourceCreateCommand(kind string) *cobra.Command {
	var flags settingFlags
	example := trigger.Lookup(kind).Example
	cmd := &cobra.Command{
		Use: "create [APP/]NAME", Aliases: []string{"set"}, Short: "Make a " + kind + ", or replace its settings",
		Example: "  covey " + kind + " create " + example,
		Args:    exactly(1, "NAME"),
		RunE: a.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			app, name, err := a.function(args[0])
			if err != nil {
				return err
			}
			settings := trigger.Lookup(kind).SourceSettings()
			if err := settings.Read(flags); err != nil {
				return &usageError{err}
			}
			var spec wire.SourceSpec
			settings.CopyTo(&spec)
			source, err := c.PutSource(cmd.Context(), app, kind, name, spec, 0)
			if err != nil {
				return fmt.Errorf("create %s %s: %w", kind, args[0], err)
			}
			if a.json() {
				return a.printJSON(source)
			}
			_, err = fmt.Fprintf(a.env.Stdout, "%s %s/%s\n", kind, source.App, source.Name)
			return err
		}),
	}
	flags = addSettings(cmd, trigger.Lookup(kind).SourceSettings())
	return cmd
}

// sourceAliases leaves out short names that are for objects where there are any.
func sourceAliases(kind string, names ...string) []string {
	if kind == "bucket" {
		return nil
	}
	return names
}

func (a *app) sourceListCommand(kind string) *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use: "list", Aliases: sourceAliases(kind, "ls"), Short: "List " + plural(kind),
		Example: "  covey " + kind + " list\n  covey " + kind + " list --all -o json",
		Args:    none,
		RunE: a.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			app := a.appName
			if all {
				app = ""
			}
			sources, err := c.Sources(cmd.Context(), app, kind)
			if err != nil {
				return fmt.Errorf("list %s: %w", plural(kind), err)
			}
			if a.json() {
				return a.printJSON(sources)
			}
			t := newTable(strings.ToUpper(kind), "TRIGGERS", "UPDATED", "DESCRIPTION")
			for _, s := range sources {
				t.row(s.App+"/"+s.Name, strings.Join(s.Triggers, ","), s.Updated, s.Description)
			}
			return t.write(a.env.Stdout)
		}),
	}
	cmd.Flags().BoolVar(&all, "all", false, "those of all apps")
	return cmd
}

func (a *app) sourceShowCommand(kind string) *cobra.Command {
	example := trigger.Lookup(kind).Example
	return &cobra.Command{
		Use: "show [APP/]NAME", Aliases: []string{"describe"}, Short: "Show a " + kind + " and what it holds",
		Example: "  covey " + kind + " show " + example,
		Args:    exactly(1, "NAME"), ValidArgsFunction: a.sourceNames(kind),
		RunE: a.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			app, name, err := a.function(args[0])
			if err != nil {
				return err
			}
			source, err := c.Source(cmd.Context(), app, kind, name)
			if err != nil {
				return fmt.Errorf("show %s %s: %w", kind, args[0], err)
			}
			if a.json() {
				return a.printJSON(source)
			}
			t := newTable(kind, source.App+"/"+source.Name)
			sourceRows(t, source)
			// The definition is known without the event plane; what it holds is not.
			if backlog, err := c.Backlog(cmd.Context(), app); err != nil {
				a.say("what it holds is not known now: %v", err)
			} else {
				backlogRows(t, backlog, kind, name)
			}
			return t.write(a.env.Stdout)
		}),
	}
}

// sourceRows shows the settings of a source.
func sourceRows(t *table, s *wire.Source) {
	settingRows(t, trigger.Lookup(s.Kind).SourceSettings(), &s.SourceSpec)
	t.row("triggers", strings.Join(s.Triggers, ","))
	t.row("updated", s.Updated)
}

// backlogRows shows what a source holds.
func backlogRows(t *table, b *wire.Backlog, kind, name string) {
	for _, q := range b.Queues {
		if q.Kind == kind && q.Name == name {
			t.row("waiting", fmt.Sprintf("%d, %d more delayed, %d at work", q.Ready, q.Delayed, q.Leased))
			t.row("dead letters", q.Dead)
			t.row("size", size(q.Bytes))
		}
	}
	for _, s := range b.Streams {
		if s.Kind == kind && s.Name == name {
			t.row("positions", fmt.Sprintf("%d to %d", s.First, s.Last))
			t.row("size", size(s.Bytes))
		}
	}
}

func (a *app) sourceDeleteCommand(kind string) *cobra.Command {
	var triggers bool
	example := trigger.Lookup(kind).Example
	cmd := &cobra.Command{
		Use: "delete [APP/]NAME", Aliases: sourceAliases(kind, "rm", "remove"), Short: "Delete a " + kind + " and all that it holds",
		Example: "  covey " + kind + " delete " + example + "\n  covey " + kind + " delete " + example + " --triggers",
		Args:    exactly(1, "NAME"), ValidArgsFunction: a.sourceNames(kind),
		RunE: a.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			app, name, err := a.function(args[0])
			if err != nil {
				return err
			}
			if err := c.DeleteSource(cmd.Context(), app, kind, name, triggers); err != nil {
				return fmt.Errorf("delete %s %s: %w", kind, args[0], err)
			}
			a.say("deleted %s %s", kind, args[0])
			return nil
		}),
	}
	cmd.Flags().BoolVar(&triggers, "triggers", false, "delete its triggers, too; without this they keep it")
	return cmd
}

// completionTime bounds how long a shell waits for names.
const completionTime = 2 * time.Second

// completed offers names from the cluster to the shell. Without a cluster there are none.
func (a *app) completed(names func(ctx context.Context, c *client.Client) ([]string, error)) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 || a.settle(cmd) != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		c, err := a.connect(cmd)
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		defer c.Close()
		ctx, cancel := context.WithTimeout(cmd.Context(), completionTime)
		defer cancel()
		found, err := names(ctx, c)
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return found, cobra.ShellCompDirectiveNoFileComp
	}
}

func (a *app) sourceNames(kind string) cobra.CompletionFunc {
	return a.completed(func(ctx context.Context, c *client.Client) ([]string, error) {
		sources, err := c.Sources(ctx, a.appName, kind)
		names := make([]string, len(sources))
		for i, s := range sources {
			names[i] = s.Name
		}
		return names, err
	})
}
