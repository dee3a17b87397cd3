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

// triggerCommands manage triggers, including schedules and routes.
type triggerCommands struct{ *session }

func (g triggerCommands) commands() []*cobra.Command {
	return []*cobra.Command{g.triggerCommand(), g.scheduleCommand(), g.routeCommand()}
}

// triggerCommand is `covey trigger`.
func (g triggerCommands) triggerCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "trigger", Short: "Manage triggers: call a function when events arrive",
		Long: `A trigger calls a function for each event from a source, on a schedule or for an HTTP
route. You can also declare triggers in covey.yaml, and "covey deploy" creates them.`,
	}
	cmd.AddCommand(g.createCommand(), g.listCommand("trigger"), g.showCommand("trigger"),
		g.pauseCommand(true), g.pauseCommand(false), g.replayCommand(), g.deleteCommand("trigger"))
	return cmd
}

// scheduleCommand is `covey schedule`.
func (g triggerCommands) scheduleCommand() *cobra.Command {
	return g.kindCommand(trigger.Lookup("schedule"), &cobra.Command{
		Use:  "create [APP/]NAME EXPRESSION FUNCTION[:QUALIFIER]",
		Long: "Create or replace a schedule. EXPRESSION is a cron expression, rate(5 minutes) or\nat(2026-12-24T18:00:00).",
		Example: `  covey schedule create heartbeat 'rate(5 minutes)' ping
  covey schedule create nightly '0 2 * * *' report --zone Europe/Berlin --no-overlap`,
		Args: exactly(3, "NAME, EXPRESSION and FUNCTION"),
	})
}

// routeCommand is `covey route`.
func (g triggerCommands) routeCommand() *cobra.Command {
	return g.kindCommand(trigger.Lookup("route"), &cobra.Command{
		Use:  "create [APP/]NAME '[METHOD ]PATH' [FUNCTION[:QUALIFIER]]",
		Long: "Create or replace a route. Every node serves it on its --domains, or else under /app/APP.\nA route with a static response or a bucket needs no function.",
		Example: `  covey route create order 'GET /orders/{id}' orders --auth public
  covey route create shop '/shop/{path*}' shop --auth public
  covey route create docs '/{path*}' --domains docs.example.com --auth public --static-bucket docs
  covey route create hook 'POST /github' build --webhook github --webhook-secret GITHUB_SECRET
  covey route create robots /robots.txt --auth public --response-body 'User-agent: *'`,
		Args: between(2, 3, "NAME, PATH and an optional FUNCTION"),
	})
}

// kindCommand is `covey trigger` restricted to one kind. Its create command takes the
// setting that selects the kind as the second argument.
func (g triggerCommands) kindCommand(k trigger.Kind, create *cobra.Command) *cobra.Command {
	flags := addSettings(create, k.Settings()[1:])
	create.Short = "Create or replace a " + k.Name
	create.RunE = g.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
		flags[k.Name] = &settingFlag{texts: args[1:2]}
		return g.putTrigger(cmd, c, flags, args[0], strings.Join(args[2:], ""))
	})
	cmd := &cobra.Command{Use: k.Name, Short: "Manage " + plural(k.Name) + ": " + k.Summary}
	cmd.AddCommand(create, g.listCommand(k.Name), g.showCommand(k.Name), g.deleteCommand(k.Name))
	return cmd
}

func (g triggerCommands) createCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "create [APP/]NAME FUNCTION[:QUALIFIER]", Short: "Create or replace a trigger",
		Long: "Create or replace a trigger. Name exactly one event source, for example with --queue.\nAny setting that you leave out gets its default. Instead of a function, the events can\ngo to queue/NAME, topic/NAME, bus/NAME or stream/NAME, or to the HTTP or SMTP server of\nconnection/NAME.",
		Example: `  covey trigger create pack pack-order --queue orders --batch 10 --on-failure topic/lost
  covey trigger create bill invoice --bus shop --pattern '{"detail-type":["order.placed"]}'
  covey trigger create thumbs resize --bucket photos --suffix .jpg --changes created
  covey trigger create announce connection/chat --topic sales
  covey trigger create to-warehouse queue/packing --topic sales
  covey trigger create calls report --async --attempts 5`,
		Args: exactly(2, "NAME and FUNCTION"),
	}
	flags := addSettings(cmd, trigger.AllSettings())
	for _, k := range trigger.Kinds() {
		if k.HasSource() {
			_ = cmd.RegisterFlagCompletionFunc(k.Name, g.sourceNames(k.Name))
		}
	}
	cmd.RunE = g.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
		return g.putTrigger(cmd, c, flags, args[0], args[1])
	})
	return cmd
}

// putTrigger creates or replaces a trigger and prints the result.
func (g triggerCommands) putTrigger(cmd *cobra.Command, c *client.Client, flags settingFlags, target, function string) error {
	app, name, err := g.parseName(target)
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
		g.say("warning: %s", warning)
	}
	if g.json() {
		return g.printJSON(t)
	}
	if t.Route != "" {
		g.say("serving %s", routeAddress(c, t.App, t.Route, t.Domains))
	}
	_, err = fmt.Fprintf(g.env.Stdout, "%s/%s: %s\n", t.App, t.Name, triggerText(&t.TriggerSpec))
	return err
}

// routeAddress returns a route's address on its domains, or on the client's first node.
// Every node serves it.
func routeAddress(c *client.Client, app, path string, domains []string) string {
	if method, rest, found := strings.Cut(path, " "); found {
		return method + " " + routeAddress(c, app, rest, domains)
	}
	if path == route.Default {
		path = "/"
	}
	if len(domains) > 0 {
		return strings.Join(domains, path+", ") + path
	}
	return c.Addresses()[0] + "/app/" + app + path
}

// triggerText returns a one-line summary of a trigger.
func triggerText(s *wire.TriggerSpec) string {
	text := fromText(s) + " -> "
	switch {
	case s.StaticBucket != "":
		text += "bucket " + s.StaticBucket
	case s.StaticDir != "":
		text += "folder " + s.StaticDir + " of " + s.Function
	case s.Function == "":
		text += "static response"
	default:
		text += s.Function
	}
	if s.Paused {
		text += " (paused)"
	}
	return text
}

// listCommand lists all triggers, or only schedules or routes.
func (g triggerCommands) listCommand(word string) *cobra.Command {
	var all bool
	var function string
	cmd := &cobra.Command{
		Use: "list", Short: "List " + word + "s",
		Example: "  covey " + word + " list\n  covey " + word + " list --function hello -o json",
		Args:    none,
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			app := g.appName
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
			t := newTable("TRIGGER", "SOURCE", "FUNCTION", "PAUSED", "UPDATED", "LAST RUN", "NEXT RUN")
			for _, f := range found {
				last, next := "", ""
				if f.Schedule != "" {
					last, next = cell(f.Last), cell(f.Next)
				}
				t.row(f.App+"/"+f.Name, fromText(&f.TriggerSpec), f.Function, f.Paused, f.Updated, last, next)
			}
			return g.printTable(t, found)
		}),
	}
	allAppsFlag(cmd, &all)
	cmd.Flags().StringVar(&function, "function", "", "include only this function")
	return cmd
}

func (g triggerCommands) showCommand(word string) *cobra.Command {
	return g.resource(word).showCommand("Show all settings of a "+word, (*client.Client).Trigger)
}

func (g triggerCommands) pauseCommand(pause bool) *cobra.Command {
	word, short, change := "resume", "Resume a paused trigger", (*client.Client).ResumeTrigger
	if pause {
		word, short, change = "pause", "Pause a trigger; events from its source are queued", (*client.Client).PauseTrigger
	}
	return g.resource("trigger").namedCommand(word, short, func(ctx context.Context, c *client.Client, app, name string) error {
		_, err := change(c, ctx, app, name)
		if err == nil {
			g.say("%sd %s/%s", word, app, name)
		}
		return err
	})
}

func (g triggerCommands) replayCommand() *cobra.Command {
	var from time.Time
	cmd := &cobra.Command{
		Use: "replay [APP/]NAME", Short: "Replay retained events to a trigger",
		Example: "  covey trigger replay bill --since 2h\n  covey trigger replay bill",
		Args:    exactly(1, "NAME"), ValidArgsFunction: g.resource("trigger").names(),
		RunE: g.withName(func(cmd *cobra.Command, c *client.Client, app, name string, args []string) error {
			if err := c.Replay(cmd.Context(), app, name, from); err != nil {
				return fmt.Errorf("replay events to %s: %w", args[0], err)
			}
			g.say("replaying events to %s", args[0])
			return nil
		}),
	}
	sinceFlag(cmd, &from)
	return cmd
}

func (g triggerCommands) deleteCommand(word string) *cobra.Command {
	return g.resource(word).deleteCommand("Delete a "+word+" and any pending events", " and its pending events", (*client.Client).DeleteTrigger)
}

// resource takes the word that the command uses for a trigger.
func (g triggerCommands) resource(word string) resourceCommands[wire.Trigger] {
	return resourceCommands[wire.Trigger]{
		session: g.session, kind: word, example: "nightly", name: func(t wire.Trigger) string { return t.Name },
		list: func(c *client.Client, ctx context.Context, app string) ([]wire.Trigger, error) {
			return c.Triggers(ctx, app, "")
		},
	}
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
	if len(s.Domains) > 0 {
		value += " on " + strings.Join(s.Domains, ",")
	}
	return strings.TrimSpace(k.Name + " " + value)
}
