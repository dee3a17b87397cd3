package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/events/route"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// triggerCommand is `covey trigger`.
func (a *app) triggerCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "trigger", Short: "Triggers: which function runs, because of what", Args: none,
		Long: `A trigger binds a function to a queue, topic, bus, stream, bucket or table, to a
schedule, to an HTTP route, or to the function's own asynchronous calls.
covey deploy makes those that a covey.yaml has.`,
	}
	cmd.AddCommand(a.triggerCreateCommand(), a.triggerListCommand("trigger"), a.triggerShowCommand("trigger"),
		a.triggerSwitchCommand(true), a.triggerSwitchCommand(false), a.replayCommand(), a.triggerDeleteCommand("trigger"))
	return cmd
}

// scheduleCommand is `covey schedule`.
func (a *app) scheduleCommand() *cobra.Command {
	return a.kindCommand(trigger.Lookup("schedule"), &cobra.Command{
		Use:  "create [APP/]NAME EXPRESSION FUNCTION[:QUALIFIER]",
		Long: "Create or replace a schedule. EXPRESSION is a cron expression, rate(5 minutes) or\nat(2026-12-24T18:00:00).",
		Example: `  covey schedule create heartbeat 'rate(5 minutes)' ping
  covey schedule create nightly '0 2 * * *' report --zone Europe/Berlin --no-overlap`,
		Args: exactly(3, "NAME, EXPRESSION and FUNCTION"),
	})
}

// routeCommand is `covey route`.
func (a *app) routeCommand() *cobra.Command {
	return a.kindCommand(trigger.Lookup("route"), &cobra.Command{
		Use:  "create [APP/]NAME '[METHOD ]PATH' [FUNCTION[:QUALIFIER]]",
		Long: "Create or replace a route. Every node serves it under /app/APP. A route with a static\nresponse has no function.",
		Example: `  covey route create order 'GET /orders/{id}' orders --auth public
  covey route create shop '/shop/{path*}' shop --auth public
  covey route create hook 'POST /github' build --webhook github --webhook-secret GITHUB_SECRET
  covey route create robots /robots.txt --auth public --response-body 'User-agent: *'`,
		Args: between(2, 3, "NAME, PATH and an optional FUNCTION"),
	})
}

// kindCommand is `covey trigger` restricted to one kind. Its create command takes the
// setting that selects the kind as the second argument.
func (a *app) kindCommand(k trigger.Kind, create *cobra.Command) *cobra.Command {
	flags := addSettings(create, k.Settings()[1:])
	create.Short = "Create or replace a " + k.Name
	create.RunE = a.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
		flags[k.Name] = &settingFlag{texts: args[1:2]}
		return a.putTrigger(cmd, c, flags, args[0], strings.Join(args[2:], ""))
	})
	cmd := &cobra.Command{Use: k.Name, Short: "Manage " + plural(k.Name) + ": " + k.Summary, Args: none}
	cmd.AddCommand(create, a.triggerListCommand(k.Name), a.triggerShowCommand(k.Name), a.triggerDeleteCommand(k.Name))
	return cmd
}

func (a *app) triggerCreateCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "create [APP/]NAME FUNCTION[:QUALIFIER]", Short: "Create or replace a trigger",
		Long: "Create or replace a trigger. Name exactly one event source, for example with --queue.\nAny setting that you leave out gets its default.",
		Example: `  covey trigger create pack pack-order --queue orders --batch 10 --on-failure topic/lost
  covey trigger create bill invoice --bus shop --pattern '{"detail-type":["order.placed"]}'
  covey trigger create thumbs resize --bucket photos --suffix .jpg --changes created
  covey trigger create calls report --async --attempts 5`,
		Args: exactly(2, "NAME and FUNCTION"),
	}
	flags := addSettings(cmd, trigger.AllSettings())
	for _, k := range trigger.Kinds() {
		if k.HasSource() {
			_ = cmd.RegisterFlagCompletionFunc(k.Name, a.sourceNames(k.Name))
		}
	}
	cmd.RunE = a.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
		return a.putTrigger(cmd, c, flags, args[0], args[1])
	})
	return cmd
}

// putTrigger sends a trigger and shows what became of it.
func (a *app) putTrigger(cmd *cobra.Command, c *client.Client, flags settingFlags, target, function string) error {
	app, name, err := a.function(target)
	if err != nil {
		return err
	}
	parsed, err := trigger.Parse(app, name, function, flags)
	if err != nil {
		return &usageError{err}
	}
	spec := wire.TriggerSpec{Function: function}
	trigger.Values(parsed).CopyTo(&spec)
	t, err := c.PutTrigger(cmd.Context(), app, name, spec, 0)
	if err != nil {
		return fmt.Errorf("create trigger %s: %w", target, err)
	}
	for _, warning := range t.Warnings {
		a.say("warning: %s", warning)
	}
	if a.json() {
		return a.printJSON(t)
	}
	if t.Route != "" {
		a.say("it answers at %s", routeAddress(c, t.App, t.Route))
	}
	_, err = fmt.Fprintf(a.env.Stdout, "%s/%s: %s\n", t.App, t.Name, triggerText(&t.TriggerSpec))
	return err
}

// routeAddress is where requests for a route go, on this node as on all others.
func routeAddress(c *client.Client, app, path string) string {
	if method, rest, found := strings.Cut(path, " "); found {
		return method + " " + routeAddress(c, app, rest)
	}
	if path == route.Default {
		path = "/"
	}
	return c.Addresses()[0] + "/app/" + app + path
}

// triggerText says in a few words what a trigger does.
func triggerText(s *wire.TriggerSpec) string {
	text := fromText(s) + " -> "
	if s.Function == "" {
		text += "a fixed answer"
	} else {
		text += s.Function
	}
	if s.Disabled {
		text += " (off)"
	}
	return text
}

// triggerListCommand lists the triggers that a command is about.
func (a *app) triggerListCommand(word string) *cobra.Command {
	var all bool
	var function string
	cmd := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List " + word + "s",
		Example: "  covey " + word + " list\n  covey " + word + " list --function hello -o json",
		Args:    none,
		RunE: a.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			app := a.appName
			if all {
				app = ""
			}
			triggers, err := c.Triggers(cmd.Context(), app, function)
			if err != nil {
				return fmt.Errorf("list %ss: %w", word, err)
			}
			found := triggers[:0]
			for _, t := range triggers {
				if kind, _ := eventSource(&t.TriggerSpec); word == "trigger" || word == kind.Name {
					found = append(found, t)
				}
			}
			if a.json() {
				return a.printJSON(found)
			}
			t := newTable("TRIGGER", "FROM", "FUNCTION", "ON", "UPDATED")
			for _, f := range found {
				t.row(f.App+"/"+f.Name, fromText(&f.TriggerSpec), f.Function, !f.Disabled, f.Updated)
			}
			return t.write(a.env.Stdout)
		}),
	}
	cmd.Flags().BoolVar(&all, "all", false, "those of all apps")
	cmd.Flags().StringVar(&function, "function", "", "only those that run this function")
	return cmd
}

// triggerShowCommand prints a trigger as covey.yaml and the API have it, which is what a
// person needs who wants to change it.
func (a *app) triggerShowCommand(word string) *cobra.Command {
	return &cobra.Command{
		Use: "show [APP/]NAME", Aliases: []string{"describe"}, Short: "Show all settings of a " + word,
		Example: "  covey " + word + " show nightly",
		Args:    exactly(1, "NAME"), ValidArgsFunction: a.triggerNames(),
		RunE: a.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			app, name, err := a.function(args[0])
			if err != nil {
				return err
			}
			t, err := c.Trigger(cmd.Context(), app, name)
			if err != nil {
				return fmt.Errorf("show %s: %w", args[0], err)
			}
			return a.printJSON(t)
		}),
	}
}

func (a *app) triggerSwitchCommand(on bool) *cobra.Command {
	word, short := "disable", "Turn a trigger off; the events of its source wait"
	if on {
		word, short = "enable", "Turn a trigger on"
	}
	return &cobra.Command{
		Use: word + " [APP/]NAME", Short: short,
		Example: "  covey trigger " + word + " nightly",
		Args:    exactly(1, "NAME"), ValidArgsFunction: a.triggerNames(),
		RunE: a.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			app, name, err := a.function(args[0])
			if err != nil {
				return err
			}
			if _, err := c.SwitchTrigger(cmd.Context(), app, name, on); err != nil {
				return fmt.Errorf("%s %s: %w", word, args[0], err)
			}
			a.say("%sd %s", word, args[0])
			return nil
		}),
	}
}

func (a *app) replayCommand() *cobra.Command {
	var since time.Duration
	cmd := &cobra.Command{
		Use: "replay [APP/]NAME", Short: "Give a trigger the events that its source has kept once more",
		Example: "  covey trigger replay bill --since 2h\n  covey trigger replay bill",
		Args:    exactly(1, "NAME"), ValidArgsFunction: a.triggerNames(),
		RunE: a.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			app, name, err := a.function(args[0])
			if err != nil {
				return err
			}
			var from time.Time
			if since > 0 {
				from = time.Now().Add(-since)
			}
			if err := c.Replay(cmd.Context(), app, name, from); err != nil {
				return fmt.Errorf("replay events to %s: %w", args[0], err)
			}
			a.say("%s gets its events again", args[0])
			return nil
		}),
	}
	cmd.Flags().DurationVar(&since, "since", 0, "only events that are not older (default all that are kept)")
	return cmd
}

func (a *app) triggerDeleteCommand(word string) *cobra.Command {
	return &cobra.Command{
		Use: "delete [APP/]NAME", Aliases: []string{"rm", "remove"}, Short: "Delete a " + word + " and what waits for it",
		Example: "  covey " + word + " delete nightly",
		Args:    exactly(1, "NAME"), ValidArgsFunction: a.triggerNames(),
		RunE: a.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			app, name, err := a.function(args[0])
			if err != nil {
				return err
			}
			if err := c.DeleteTrigger(cmd.Context(), app, name); err != nil {
				return fmt.Errorf("delete %s: %w", args[0], err)
			}
			a.say("deleted %s %s", word, args[0])
			return nil
		}),
	}
}

func (a *app) triggerNames() cobra.CompletionFunc {
	return a.completed(func(ctx context.Context, c *client.Client) ([]string, error) {
		triggers, err := c.Triggers(ctx, a.appName, "")
		names := make([]string, len(triggers))
		for i, t := range triggers {
			names[i] = t.Name
		}
		return names, err
	})
}

// eventSource returns a trigger's kind and the value that selects it, such as a queue's name.
func eventSource(s *wire.TriggerSpec) (trigger.Kind, string) {
	fields := setting.StructOf(s)
	k, err := trigger.Select(fields)
	if err != nil {
		return trigger.Kind{Name: "unknown"}, ""
	}
	value, _ := fields[k.Settings()[0].Field()].Interface().(string)
	return k, value
}

func fromText(s *wire.TriggerSpec) string {
	k, value := eventSource(s)
	return strings.TrimSpace(k.Name + " " + value)
}
