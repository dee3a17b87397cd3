package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/internal/shellword"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// origin names a source, or any kind of queue, in an app.
type origin struct{ app, kind, name string }

// parseOrigin reads [APP/][KIND/]NAME. The kind is empty unless arg has one of kinds.
func (s *session) parseOrigin(arg string, kinds []string) (o origin, err error) {
	parts := strings.Split(arg, "/")
	if at := len(parts) - 2; at >= 0 && slices.Contains(kinds, parts[at]) {
		o.kind = parts[at]
		parts = slices.Delete(parts, at, at+1)
	} else if len(parts) == 3 && slices.Contains(kinds, parts[0]) { // as records and logs name a queue
		o.kind = parts[0]
		parts = parts[1:]
	} else if len(parts) == 2 && isKind(parts[0]) {
		return o, usagef("%s: this command takes only %s/NAME; see `covey help all` for the commands of other kinds, or use --app to name an app", arg, strings.Join(kinds, "/NAME, "))
	}
	o.app, o.name, err = s.parseName(strings.Join(parts, "/"))
	return o, err
}

func isKind(word string) bool {
	return trigger.Lookup(word).HasSource() || slices.Contains(queueKinds(), word)
}

// chooseKind sets the kind to the only one that was found with the name, or to fallback if none was.
func (o origin) chooseKind(found []string, fallback string) (origin, error) {
	if len(found) > 1 {
		return o, usagef("%s is ambiguous; write %s/%[1]s", o.name, strings.Join(found, "/"+o.name+" or "))
	}
	o.kind = append(found, fallback)[0]
	return o, nil
}

// sourceCommands builds the commands that queues, streams, tables and buckets have in common.
type sourceCommands struct {
	*session
	// kinds are the kinds of sources that the commands manage. The first is the default, and names their group.
	kinds []string
}

func (g sourceCommands) plural() string {
	if g.kinds[0] == "bus" || g.kinds[0] == "outbox" {
		return g.kinds[0] + "es"
	}
	return g.kinds[0] + "s"
}

// resolve finds the source that an argument names.
func (g sourceCommands) resolve(ctx context.Context, c *client.Client, arg string) (origin, error) {
	o, err := g.parseOrigin(arg, g.kinds)
	if err != nil || o.kind != "" {
		return o, err
	}
	var found []string
	if len(g.kinds) > 1 {
		sources, _ := g.sources(ctx, c, o.app) // a token that may only publish cannot list them
		for _, s := range sources {
			if s.Name == o.name {
				found = append(found, s.Kind)
			}
		}
	}
	return o.chooseKind(found, g.kinds[0])
}

// sources lists those of an app, or with "" of all apps.
func (g sourceCommands) sources(ctx context.Context, c *client.Client, app string) ([]wire.Source, error) {
	all, err := c.Sources(ctx, app, "")
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", g.plural(), err)
	}
	return slices.DeleteFunc(all, func(s wire.Source) bool { return !slices.Contains(g.kinds, s.Kind) }), nil
}

// command returns a command whose only argument is a source.
func (g sourceCommands) command(verb, short string, work func(*cobra.Command, *client.Client, origin) error) *cobra.Command {
	use := " [APP/]NAME"
	if len(g.kinds) > 1 {
		use = " [APP/][KIND/]NAME"
	}
	return &cobra.Command{
		Use: verb + use, Short: short,
		Example: "  covey " + g.kinds[0] + " " + verb + " " + trigger.Lookup(g.kinds[0]).Example,
		Args:    exactly(1, "NAME"), ValidArgsFunction: g.sourceNames(g.kinds...),
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			o, err := g.resolve(cmd.Context(), c, args[0])
			if err != nil {
				return err
			}
			return work(cmd, c, o)
		}),
	}
}

// storeFunc has the signature of origin.store.
type storeFunc = func(o origin, ctx context.Context, c *client.Client, spec wire.SourceSpec, replace bool) (*wire.Source, error)

func (g sourceCommands) createCommand() *cobra.Command { return g.createCommandWith(origin.store) }

func (g sourceCommands) createCommandWith(store storeFunc) *cobra.Command {
	var all setting.List
	for _, kind := range g.kinds {
		all = setting.Union(all, trigger.Lookup(kind).SourceSettings())
	}
	var flags settingFlags
	var replace bool
	cmd := g.command("create", "Create a "+g.kinds[0], func(cmd *cobra.Command, c *client.Client, o origin) error {
		if o.kind != g.kinds[0] && !strings.HasSuffix(cmd.Flags().Arg(0), o.kind+"/"+o.name) {
			return usagef("a %s already has this name; write %[1]s/%[2]s --replace to replace its settings, or write %s/%[2]s to create a separate one", o.kind, o.name, g.kinds[0])
		}
		settings := trigger.Lookup(o.kind).SourceSettings()
		for _, s := range all {
			if _, applies := settings.Find(s.Name); flags.Has(s) && !applies {
				return usagef("--%s does not apply to %s/%s", s.Flag(), o.kind, o.name)
			}
		}
		if err := settings.Read(flags); err != nil {
			return &usageError{err}
		}
		var spec wire.SourceSpec
		settings.CopyTo(&spec)
		source, err := store(o, cmd.Context(), c, spec, replace)
		if err != nil {
			return fmt.Errorf("create %s %s: %w", o.kind, o.name, err)
		}
		return g.printLine(source, "%s %s/%s", o.kind, o.app, o.name)
	})
	flags = addSettings(cmd, all)
	replaceFlag(cmd, &replace)
	return cmd
}

// store creates the source. It changes one that exists only with replace.
func (o origin) store(ctx context.Context, c *client.Client, spec wire.SourceSpec, replace bool) (*wire.Source, error) {
	if replace {
		return c.PutSource(ctx, o.app, o.kind, o.name, spec, 0)
	}
	source, err := c.CreateSource(ctx, o.app, o.kind, o.name, spec)
	return source, suggestReplace(err, func() (*wire.Source, error) { return c.Source(ctx, o.app, o.kind, o.name) })
}

func (g sourceCommands) listCommand() *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use: "list", Short: "List " + g.plural(),
		Example: "  covey " + g.kinds[0] + " list --all",
		Args:    none,
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			sources, err := g.sources(cmd.Context(), c, g.appOrAll(all))
			if err != nil {
				return err
			}
			if g.kinds[0] == "table" {
				return g.printTable(tableList(sources), sources)
			}
			t := newTable(strings.ToUpper(g.kinds[0]), "TRIGGERS", "UPDATED", "DESCRIPTION")
			for _, s := range sources {
				if s.Kind != g.kinds[0] {
					s.Name = s.Kind + "/" + s.Name
				}
				t.row(s.App+"/"+s.Name, strings.Join(s.Triggers, ","), s.Updated, s.Description)
			}
			return g.printTable(t, sources)
		}),
	}
	allAppsFlag(cmd, &all)
	return cmd
}

func (g sourceCommands) showCommand() *cobra.Command {
	return g.command("show", "Show a "+g.kinds[0]+"'s settings and backlog", func(cmd *cobra.Command, c *client.Client, o origin) error {
		source, err := c.Source(cmd.Context(), o.app, o.kind, o.name)
		if err != nil {
			return fmt.Errorf("show %s %s: %w", o.kind, o.name, err)
		}
		if len(source.Key) > 0 {
			return g.showTyped(cmd.Context(), c, source)
		}
		if g.json() {
			return g.printJSON(source)
		}
		t := newTable(o.kind, o.app+"/"+o.name)
		settingRows(t, trigger.Lookup(o.kind).SourceSettings(), &source.SourceSpec)
		t.row("triggers", strings.Join(source.Triggers, ","))
		t.row("updated", source.Updated)
		if o.kind == "queue" && len(source.Triggers) > 0 {
			defer g.say("note: a trigger's own attempts replace max receives; see `covey trigger show %s/%s`", o.app, source.Triggers[0])
		}
		// Show the definition even if the event broker is unavailable.
		if backlog, err := c.Backlog(cmd.Context(), o.app); err != nil {
			g.say("backlog unavailable: %v", err)
		} else {
			backlogRows(t, backlog, o.kind, o.name)
		}
		return t.write(g.env.Stdout)
	})
}

// backlogRows adds rows for a source's backlog.
func backlogRows(t *table, b *wire.Backlog, kind, name string) {
	for _, q := range b.Queues {
		if q.Kind == kind && q.Name == name {
			t.row("waiting", waitingIn(q))
			t.row("running", q.Leased)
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

func (g sourceCommands) deleteCommand() *cobra.Command {
	var triggers bool
	cmd := g.command("delete", "Delete a "+g.kinds[0]+" and its contents", func(cmd *cobra.Command, c *client.Client, o origin) error {
		if err := c.DeleteSource(cmd.Context(), o.app, o.kind, o.name, triggers); err != nil {
			return fmt.Errorf("delete %s %s: %w", o.kind, o.name, err)
		}
		g.say("deleted %s %s", o.kind, cmd.Flags().Arg(0))
		return nil
	})
	cmd.Flags().BoolVar(&triggers, "triggers", false, "also delete the triggers that depend on it")
	return g.destructive(cmd, "delete "+g.kinds[0]+" %s and its contents")
}

// entry names an object in a bucket, or an item in a table. Its key may be a prefix.
type entry struct{ app, source, key string }

type entryFunc = func(*cobra.Command, *client.Client, entry) error

// parseEntry reads [APP/]NAME[:KEY].
func (s *session) parseEntry(arg string) (e entry, err error) {
	e.source, e.key, _ = strings.Cut(arg, ":")
	e.app, e.source, err = s.parseName(e.source)
	return e, err
}

// parseKey reads [APP/]NAME:KEY.
func (s *session) parseKey(arg string) (entry, error) {
	e, err := s.parseEntry(arg)
	if err == nil && e.key == "" {
		return e, usagef("%q has no key; write [APP/]NAME:KEY", arg)
	}
	return e, err
}

// containerListCommand is listCommand for tables or buckets. noun is the command for their contents.
func (g sourceCommands) containerListCommand(noun string) *cobra.Command {
	cmd := g.listCommand()
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return usagef("%s takes no arguments; for the contents of one, run: covey %s list %s", cmd.CommandPath(), noun, sameTarget(cmd, args[0]))
		}
		return nil
	}
	return cmd
}

// containerDeleteCommand is the same for deleteCommand.
func (g sourceCommands) containerDeleteCommand(noun string) *cobra.Command {
	cmd := g.deleteCommand()
	oneName := cmd.Args
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if entry := strings.Join(args, ":"); strings.Contains(entry, ":") && len(args) <= 2 {
			return usagef("%s deletes a whole %s; for one %s, run: covey %[3]s delete %s", cmd.CommandPath(), g.kinds[0], noun, sameTarget(cmd, entry))
		}
		return oneName(cmd, args)
	}
	return cmd
}

// sameTarget returns an argument with the flags by which a command has selected its app and cluster, quoted for a shell.
func sameTarget(cmd *cobra.Command, arg string) string {
	text := shellword.Quote(arg)
	if app := cmd.Flag("app"); app.Changed {
		text += " --app " + shellword.Quote(app.Value.String())
	}
	return text + clusterFlags(cmd)
}

// eachEntry wraps a command whose arguments are all entries. It stops at the first error.
func (s *session) eachEntry(parse func(string) (entry, error), do entryFunc) runFunc {
	return s.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
		entries := make([]entry, len(args))
		for i, arg := range args {
			var err error
			if entries[i], err = parse(arg); err != nil {
				return err
			}
		}
		for i, e := range entries {
			if err := do(cmd, c, e); err != nil {
				return fmt.Errorf("%s %s: %w", cmd.Name(), args[i], err)
			}
		}
		return nil
	})
}
