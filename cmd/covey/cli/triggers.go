package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/covey-dev/covey/events/route"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// triggerFlags are what a trigger can be told on a command line.
type triggerFlags struct {
	spec                           wire.TriggerSpec
	pattern, schema                string
	window, jitter                 time.Duration
	attempts                       uint32
	leastPause, mostPause, maxAge  time.Duration
	origins                        []string
	webhook, webhookHeader, answer string
	secrets                        []string
}

// delivery registers what triggers of all sources have.
func (f *triggerFlags) delivery(flags *pflag.FlagSet) {
	flags.StringVar(&f.spec.Description, "description", "", "a line for people")
	flags.BoolVar(&f.spec.Disabled, "disabled", false, "make it, but turned off")
	flags.StringVar(&f.schema, "schema", "", "JSON Schema that an event must meet, or @FILE")
	flags.Uint32Var(&f.attempts, "attempts", 0, "how often an event is tried (default 3)")
	flags.DurationVar(&f.leastPause, "least-pause", 0, "shortest pause after a failure (default 10s)")
	flags.DurationVar(&f.mostPause, "most-pause", 0, "greatest pause between tries (default 2m)")
	flags.DurationVar(&f.maxAge, "max-age", 0, "when an event is given up (default 6h)")
	flags.StringVar(&f.spec.OnSuccess, "on-success", "", "where a record of each success goes: function/, queue/, topic/, bus/ or stream/NAME, or a URL")
	flags.StringVar(&f.spec.OnFailure, "on-failure", "", "where a record of each event that was given up goes")
	flags.Uint32Var(&f.spec.InFlight, "in-flight", 0, "events at work at once in the cluster (default any number)")
}

// choice registers which events of a source a trigger gets, and how.
func (f *triggerFlags) choice(flags *pflag.FlagSet) {
	flags.StringVar(&f.pattern, "pattern", "", "EventBridge pattern that an event must match, or @FILE")
	flags.StringVar(&f.spec.Prefix, "prefix", "", "only keys of the bucket or table that begin so")
	flags.StringVar(&f.spec.Suffix, "suffix", "", "only keys of the bucket or table that end so")
	flags.StringSliceVar(&f.spec.Changes, "changes", nil, "only these changes of a bucket or table: created, removed")
	flags.StringVar(&f.spec.Start, "start", "", "begin with: now, all that is kept, or a time (default now)")
	flags.StringVar(&f.spec.Format, "format", "", "what the function gets: raw, lambda or cloudevents (default raw)")
	flags.Uint32Var(&f.spec.Batch, "batch", 0, "events that one call gets at most (default 1)")
	flags.DurationVar(&f.window, "window", 0, "how long a smaller batch waits for more")
}

func (f *triggerFlags) schedule(flags *pflag.FlagSet) {
	flags.StringVar(&f.spec.Zone, "zone", "", "time zone, such as Europe/Berlin (default UTC)")
	flags.DurationVar(&f.jitter, "jitter", 0, "fire late by a random time up to this")
	flags.StringVar(&f.spec.Misfire, "misfire", "", "ticks that nobody could fire in time: once, skip or all (default once)")
	flags.BoolVar(&f.spec.NoOverlap, "no-overlap", false, "leave a tick out while one before is at work")
	flags.StringVar(&f.spec.Input, "input", "", "what the function gets, as JSON (default a description of the tick)")
}

func (f *triggerFlags) route(flags *pflag.FlagSet) {
	flags.StringVar(&f.spec.Auth, "auth", "", "who may call: private (with a token), open or webhook (default private)")
	flags.StringSliceVar(&f.origins, "cors", nil, "origins whose pages may call it, * for all")
	flags.StringVar(&f.webhook, "webhook", "", "how requests are signed: github, stripe or hmac")
	flags.StringSliceVar(&f.secrets, "secret", nil, "variable of the function's environment with the webhook's key")
	flags.StringVar(&f.webhookHeader, "webhook-header", "", "header with the signature, for hmac")
	flags.StringVar(&f.answer, "answer", "", "STATUS[=BODY]: answer so, without a function")
}

// settle completes the specification with what is not a field of its own.
func (f *triggerFlags) settle() (wire.TriggerSpec, error) {
	s := f.spec
	for _, d := range []time.Duration{f.window, f.jitter, f.leastPause, f.mostPause, f.maxAge} {
		if d < 0 {
			return s, usagef("a time must not be negative")
		}
	}
	s.WindowMS, s.JitterMS = milliseconds(f.window), milliseconds(f.jitter)
	if retry := (wire.Retry{
		Attempts: f.attempts, LeastMS: milliseconds(f.leastPause), MostMS: milliseconds(f.mostPause), MaxAgeMS: milliseconds(f.maxAge),
	}); retry != (wire.Retry{}) {
		s.Retry = &retry
	}
	if f.webhook != "" || len(f.secrets) > 0 || f.webhookHeader != "" {
		s.Webhook = &wire.Webhook{Scheme: f.webhook, Secrets: f.secrets, Header: f.webhookHeader}
	}
	if len(f.origins) > 0 {
		s.CORS = &wire.CORS{Origins: f.origins}
	}
	if f.answer != "" {
		status, body, _ := strings.Cut(f.answer, "=")
		s.Response = &wire.StaticResponse{Body: body}
		if _, err := fmt.Sscanf(status, "%d", &s.Response.Status); err != nil {
			return s, usagef("--answer %q does not begin with a status", f.answer)
		}
	}
	var err error
	if s.Pattern, err = document("--pattern", f.pattern); err != nil {
		return s, err
	}
	s.Schema, err = document("--schema", f.schema)
	return s, err
}

// document reads JSON from a flag, or from the file that it names with an @.
func document(flag, text string) (json.RawMessage, error) {
	if path, ok := strings.CutPrefix(text, "@"); ok {
		raw, err := os.ReadFile(path)
		if err != nil {
			return nil, usagef("%s: %w", flag, err)
		}
		text = string(raw)
	}
	if text == "" {
		return nil, nil
	}
	if !json.Valid([]byte(text)) {
		return nil, usagef("%s is not JSON", flag)
	}
	return json.RawMessage(text), nil
}

// triggerCommand is `covey trigger`.
func (a *app) triggerCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "trigger", Short: "Triggers: which function runs, because of what", Args: none,
		Long: `A trigger binds a function to a queue, topic, bus, stream, bucket or table, to a
schedule, to an HTTP route, or to the function's own asynchronous calls.
covey deploy makes those that a covey.yaml has.`,
	}
	cmd.AddCommand(a.triggerCreateCommand(), a.triggerListCommand("trigger", everyTrigger), a.triggerShowCommand("trigger"),
		a.triggerSwitchCommand(true), a.triggerSwitchCommand(false), a.replayCommand(), a.triggerDeleteCommand("trigger"))
	return cmd
}

func (a *app) triggerCreateCommand() *cobra.Command {
	f := &triggerFlags{}
	cmd := &cobra.Command{
		Use: "create [APP/]NAME FUNCTION[:QUALIFIER]", Aliases: []string{"set"}, Short: "Make a trigger, or replace it as a whole",
		Example: `  covey trigger create pack pack-order --queue orders --batch 10 --on-failure topic/lost
  covey trigger create bill invoice --bus shop --pattern '{"detail-type":["order.placed"]}'
  covey trigger create thumbs resize --bucket photos --suffix .jpg --changes created
  covey trigger create calls report --async --attempts 5`,
		Args: exactly(2, "NAME and FUNCTION"),
		RunE: a.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			f.spec.Function = args[1]
			return a.putTrigger(cmd, c, f, args[0])
		}),
	}
	flags := cmd.Flags()
	for _, kind := range []struct {
		name  string
		field *string
	}{
		{"queue", &f.spec.Queue},
		{"topic", &f.spec.Topic},
		{"bus", &f.spec.Bus},
		{"stream", &f.spec.Stream},
		{"bucket", &f.spec.Bucket},
		{"table", &f.spec.Table},
	} {
		flags.StringVar(kind.field, kind.name, "", "events come from this "+kind.name)
		_ = cmd.RegisterFlagCompletionFunc(kind.name, a.sourceNames(kind.name))
	}
	flags.BoolVar(&f.spec.Async, "async", false, "the settings are those of the function's asynchronous calls")
	f.choice(flags)
	f.delivery(flags)
	return cmd
}

// putTrigger sends a trigger and shows what became of it.
func (a *app) putTrigger(cmd *cobra.Command, c *client.Client, f *triggerFlags, target string) error {
	app, name, err := a.function(target)
	if err != nil {
		return err
	}
	spec, err := f.settle()
	if err != nil {
		return err
	}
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

// fromText says where a trigger's events come from.
func fromText(s *wire.TriggerSpec) string {
	for _, from := range []struct{ kind, name string }{
		{"queue", s.Queue},
		{"topic", s.Topic},
		{"bus", s.Bus},
		{"stream", s.Stream},
		{"bucket", s.Bucket},
		{"table", s.Table},
		{"schedule", s.Schedule},
		{"route", s.Route},
	} {
		if from.name != "" {
			return from.kind + " " + from.name
		}
	}
	return "async calls"
}

func everyTrigger(*wire.TriggerSpec) bool { return true }

// triggerListCommand lists the triggers that a command is about.
func (a *app) triggerListCommand(word string, about func(*wire.TriggerSpec) bool) *cobra.Command {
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
				if about(&t.TriggerSpec) {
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

// scheduleCommand is `covey schedule`: triggers that fire by the clock.
func (a *app) scheduleCommand() *cobra.Command {
	f := &triggerFlags{}
	create := &cobra.Command{
		Use: "create [APP/]NAME EXPRESSION FUNCTION[:QUALIFIER]", Aliases: []string{"set"}, Short: "Run a function by the clock",
		Example: `  covey schedule create heartbeat 'rate(5 minutes)' ping
  covey schedule create nightly '0 2 * * *' report --zone Europe/Berlin --no-overlap`,
		Args: exactly(3, "NAME, EXPRESSION and FUNCTION"),
		RunE: a.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			f.spec.Schedule, f.spec.Function = args[1], args[2]
			return a.putTrigger(cmd, c, f, args[0])
		}),
	}
	f.schedule(create.Flags())
	f.delivery(create.Flags())
	cmd := &cobra.Command{Use: "schedule", Short: "Schedules: functions that run by the clock", Args: none}
	cmd.AddCommand(create, a.triggerListCommand("schedule", func(s *wire.TriggerSpec) bool { return s.Schedule != "" }),
		a.triggerShowCommand("schedule"), a.triggerDeleteCommand("schedule"))
	return cmd
}

// routeCommand is `covey route`: triggers that answer HTTP requests.
func (a *app) routeCommand() *cobra.Command {
	f := &triggerFlags{}
	create := &cobra.Command{
		Use: "create [APP/]NAME '[METHOD ]PATH' [FUNCTION[:QUALIFIER]]", Aliases: []string{"set"}, Short: "Answer HTTP requests with a function",
		Example: `  covey route create order 'GET /orders/{id}' orders --auth open
  covey route create shop '/shop/{path*}' shop --auth open          # all below /shop
  covey route create hook 'POST /github' build --webhook github --secret GITHUB_SECRET
  covey route create robots '/robots.txt' --auth open --answer '200=User-agent: *'`,
		Args: between(2, 3, "NAME, PATH, and a FUNCTION unless --answer is given"),
		RunE: a.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			f.spec.Route = args[1]
			if len(args) == 3 {
				f.spec.Function = args[2]
			}
			return a.putTrigger(cmd, c, f, args[0])
		}),
	}
	f.route(create.Flags())
	create.Flags().StringVar(&f.spec.Description, "description", "", "a line for people")
	create.Flags().StringVar(&f.spec.Format, "format", "", "what the function gets: raw or lambda, which is API Gateway's (default raw)")
	create.Flags().StringVar(&f.schema, "schema", "", "JSON Schema that a request's body must meet, or @FILE")
	cmd := &cobra.Command{Use: "route", Short: "Routes: functions that answer HTTP requests", Args: none}
	cmd.AddCommand(create, a.triggerListCommand("route", func(s *wire.TriggerSpec) bool { return s.Route != "" }),
		a.triggerShowCommand("route"), a.triggerDeleteCommand("route"))
	return cmd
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
