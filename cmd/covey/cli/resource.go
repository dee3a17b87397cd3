package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/node/client"
)

// resourceCommands builds the commands that are alike for all kinds of resources in an app.
// T is the kind's type in the API. Pass the client's methods as (*client.Client).Method.
type resourceCommands[T any] struct {
	*session
	// kind is the name of the parent command, and example that of a resource.
	kind, example string
	list          func(c *client.Client, ctx context.Context, app string) ([]T, error)
	name          func(T) string
}

// listCommand prints a table, to which rows adds each resource.
func (g resourceCommands[T]) listCommand(short string, columns []string, rows func(*table, T)) *cobra.Command {
	return &cobra.Command{
		Use: "list [APP]", Short: short,
		Example: "  covey " + g.kind + " list shop", Args: between(0, 1, "at most one APP"),
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			all, err := g.list(c, cmd.Context(), append(args, g.appName)[0])
			if err != nil {
				return fmt.Errorf("list %ss: %w", g.kind, err)
			}
			t := newTable(columns...)
			for _, r := range all {
				rows(t, r)
			}
			return g.printTable(t, all)
		}),
	}
}

// showCommand prints a resource as JSON, which is the most useful form for editing it.
func (g resourceCommands[T]) showCommand(short string, get func(c *client.Client, ctx context.Context, app, name string) (*T, error)) *cobra.Command {
	return g.namedCommand("show", short, func(ctx context.Context, c *client.Client, app, name string) error {
		r, err := get(c, ctx, app, name)
		if err != nil {
			return err
		}
		return g.printJSON(r)
	})
}

// deleteCommand asks for confirmation, and mentions what else is lost, as in " and its events".
func (g resourceCommands[T]) deleteCommand(short, loses string, remove func(c *client.Client, ctx context.Context, app, name string) error) *cobra.Command {
	return g.destructive(g.namedCommand("delete", short, func(ctx context.Context, c *client.Client, app, name string) error {
		if err := remove(c, ctx, app, name); err != nil {
			return err
		}
		g.say("deleted %s %s/%s", g.kind, app, name)
		return nil
	}), "delete "+g.kind+" %s"+loses)
}

// namedCommand returns a command whose only argument is an existing resource.
func (g resourceCommands[T]) namedCommand(verb, short string, work func(ctx context.Context, c *client.Client, app, name string) error) *cobra.Command {
	return &cobra.Command{
		Use: verb + " [APP/]NAME", Short: short,
		Example: "  covey " + g.kind + " " + verb + " " + g.example,
		Args:    exactly(1, "NAME"), ValidArgsFunction: g.names(),
		RunE: g.withName(func(cmd *cobra.Command, c *client.Client, app, name string, args []string) error {
			if err := work(cmd.Context(), c, app, name); err != nil {
				return fmt.Errorf("%s %s %s: %w", verb, g.kind, args[0], err)
			}
			return nil
		}),
	}
}

// names completes the name of a resource.
func (g resourceCommands[T]) names() cobra.CompletionFunc {
	return g.completer(func(ctx context.Context, c *client.Client) (names []string, err error) {
		all, err := g.list(c, ctx, g.appName)
		for _, r := range all {
			names = append(names, g.name(r))
		}
		return names, err
	})
}

// replaceFlag lets a create command replace what exists.
func replaceFlag(cmd *cobra.Command, replace *bool) {
	cmd.Flags().BoolVar(replace, "replace", false, "if it exists, replace its settings; those that you leave out get their defaults")
	yesFlag(cmd) // the cluster asks before new settings delete data
}

// suggestReplace adds the remedy to the error of a creation, if that is a conflict and get finds the resource.
func suggestReplace[T any](err error, get func() (T, error)) error {
	if !errors.Is(err, client.ErrConflict) {
		return err
	}
	if _, missing := get(); missing != nil {
		return err
	}
	return fmt.Errorf("%w; to change it, pass --replace with all the settings that it should have", err)
}
