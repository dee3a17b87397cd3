package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// sourceCommands manage queues, topics and the other event sources.
type sourceCommands struct{ *session }

// commands returns one command for each kind of source.
func (g sourceCommands) commands() []*cobra.Command {
	messages, backlog := messageCommands(g), backlogCommands(g)
	var all []*cobra.Command
	for _, k := range trigger.Kinds() {
		if !k.HasSource() {
			continue
		}
		cmd := group(k.Name, "Manage "+plural(k.Name)+": "+k.Summary,
			g.createCommand(k.Name), g.listCommand(k.Name), g.showCommand(k.Name), g.deleteCommand(k.Name))
		switch k.Name {
		case "queue":
			cmd.AddCommand(messages.publishCommand(k.Name), messages.receiveCommand(), backlog.browseCommand(false), backlog.purgeCommand(false))
		case "bucket":
			cmd.Long = cmd.Short + `. See "covey object" for their contents.`
		case "table":
			cmd.Long = cmd.Short + `. See "covey item" for their contents.`
			cmd.AddCommand(itemCommands(g).watchCommand())
		case "postgres":
			cmd.AddCommand(messages.readCommand(k.Name))
		default:
			cmd.AddCommand(messages.publishCommand(k.Name), messages.readCommand(k.Name))
		}
		all = append(all, cmd)
	}
	return all
}

func (g sourceCommands) createCommand(kind string) *cobra.Command {
	var flags settingFlags
	example := trigger.Lookup(kind).Example
	cmd := &cobra.Command{
		Use: "create [APP/]NAME", Short: "Create a " + kind + ", or replace its settings",
		Example: "  covey " + kind + " create " + example,
		Args:    exactly(1, "NAME"),
		RunE: g.withName(func(cmd *cobra.Command, c *client.Client, app, name string, args []string) error {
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
			if g.json() {
				return g.printJSON(source)
			}
			_, err = fmt.Fprintf(g.env.Stdout, "%s %s/%s\n", kind, source.App, source.Name)
			return err
		}),
	}
	if kind == "postgres" {
		cmd.Example += " --connection db --tables orders,billing.invoices"
	}
	flags = addSettings(cmd, trigger.Lookup(kind).SourceSettings())
	return cmd
}

func (g sourceCommands) listCommand(kind string) *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use: "list", Short: "List " + plural(kind),
		Example: "  covey " + kind + " list\n  covey " + kind + " list --all -o json",
		Args:    none,
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			app := g.appName
			if all {
				app = ""
			}
			sources, err := c.Sources(cmd.Context(), app, kind)
			if err != nil {
				return fmt.Errorf("list %s: %w", plural(kind), err)
			}
			t := newTable(strings.ToUpper(kind), "TRIGGERS", "UPDATED", "DESCRIPTION")
			for _, s := range sources {
				t.row(s.App+"/"+s.Name, strings.Join(s.Triggers, ","), s.Updated, s.Description)
			}
			return g.printTable(t, sources)
		}),
	}
	allAppsFlag(cmd, &all)
	return cmd
}

func (g sourceCommands) showCommand(kind string) *cobra.Command {
	example := trigger.Lookup(kind).Example
	return &cobra.Command{
		Use: "show [APP/]NAME", Short: "Show a " + kind + "'s settings and backlog",
		Example: "  covey " + kind + " show " + example,
		Args:    exactly(1, "NAME"), ValidArgsFunction: g.sourceNames(kind),
		RunE: g.withName(func(cmd *cobra.Command, c *client.Client, app, name string, args []string) error {
			source, err := c.Source(cmd.Context(), app, kind, name)
			if err != nil {
				return fmt.Errorf("show %s %s: %w", kind, args[0], err)
			}
			if g.json() {
				return g.printJSON(source)
			}
			t := newTable(kind, source.App+"/"+source.Name)
			sourceRows(t, source)
			// Show the definition even if the event broker is unavailable.
			if backlog, err := c.Backlog(cmd.Context(), app); err != nil {
				g.say("backlog unavailable: %v", err)
			} else {
				backlogRows(t, backlog, kind, name)
			}
			return t.write(g.env.Stdout)
		}),
	}
}

// sourceRows shows the settings of a source.
func sourceRows(t *table, s *wire.Source) {
	settingRows(t, trigger.Lookup(s.Kind).SourceSettings(), &s.SourceSpec)
	t.row("triggers", strings.Join(s.Triggers, ","))
	t.row("updated", s.Updated)
}

// backlogRows adds rows for a source's backlog.
func backlogRows(t *table, b *wire.Backlog, kind, name string) {
	for _, q := range b.Queues {
		if q.Kind == kind && q.Name == name {
			t.row("waiting", fmt.Sprintf("%d, %d delayed, %d in flight", q.Ready, q.Delayed, q.Leased))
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

func (g sourceCommands) deleteCommand(kind string) *cobra.Command {
	var triggers bool
	example := trigger.Lookup(kind).Example
	cmd := &cobra.Command{
		Use: "delete [APP/]NAME", Short: "Delete a " + kind + " and its contents",
		Example: "  covey " + kind + " delete " + example + "\n  covey " + kind + " delete " + example + " --triggers",
		Args:    exactly(1, "NAME"), ValidArgsFunction: g.sourceNames(kind),
		RunE: g.withName(func(cmd *cobra.Command, c *client.Client, app, name string, args []string) error {
			if err := c.DeleteSource(cmd.Context(), app, kind, name, triggers); err != nil {
				return fmt.Errorf("delete %s %s: %w", kind, args[0], err)
			}
			g.say("deleted %s %s", kind, args[0])
			return nil
		}),
	}
	cmd.Flags().BoolVar(&triggers, "triggers", false, "also delete the triggers that depend on it")
	return g.destructive(cmd, "delete "+kind+" %s and its contents")
}
