package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/appconfig"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// appCommands inspect apps and set their limits.
type appCommands struct{ *session }

func (g appCommands) command() *cobra.Command {
	cmd := appless(group("app", "Manage apps: groups of functions that are released together", g.limitsCommand(), g.deleteCommand(), &cobra.Command{
		Use: "list", Short: "List apps", Example: "  covey app list",
		Args: none, RunE: g.with(g.list),
	}, &cobra.Command{
		Use: "show APP", Short: "Show an app, its storage and its limits", Example: "  covey app show shop",
		Args: exactly(1, "APP"), RunE: g.with(g.show),
	}))
	cmd.AddCommand(usageCommand(g.session))
	return cmd
}

func (g appCommands) list(cmd *cobra.Command, c *client.Client, _ []string) error {
	apps, err := c.Apps(cmd.Context())
	if err != nil {
		return fmt.Errorf("list apps: %w", err)
	}
	t := newTable("APP", "FUNCTIONS", "STORAGE", "QUOTA", "CREATED")
	for _, app := range apps {
		var used, quota string
		if s := app.Storage; s != nil {
			used = size(s.UsedBytes)
			quota = size(s.QuotaBytes)
		}
		t.row(app.Name, app.Functions, used, quota, app.Created)
	}
	return g.printTable(t, apps)
}

func (g appCommands) show(cmd *cobra.Command, c *client.Client, args []string) error {
	app, err := findApp(cmd.Context(), c, args[0])
	if err != nil {
		return err
	}
	t := newTable("app", app.Name)
	t.row("functions", app.Functions)
	t.row("created", app.Created)
	if app.Account != "" {
		t.row("shares limits of", app.Account)
	}
	t.row("state", size(app.StateBytes)+" of "+size(app.StateQuotaBytes))
	if s := app.Storage; s != nil {
		t.row("storage", size(s.UsedBytes)+" of "+size(s.QuotaBytes))
		t.row("  code", size(s.CodeBytes))
		t.row("  objects", size(s.ObjectBytes))
		t.row("  queues", size(s.QueueBytes))
		t.row("  results", size(s.ResultBytes))
		t.row("  streams", size(s.StreamBytes))
		t.row("  tables", size(s.TableBytes))
	}
	if app.BudgetReached > 0 {
		t.row("budget used", fmt.Sprintf("%d%% or more", app.BudgetReached))
	}
	limitRows(t, limitSettings(&app.Limits))
	return g.printTable(t, app)
}

func findApp(ctx context.Context, c *client.Client, name string) (wire.App, error) {
	apps, err := c.Apps(ctx)
	if err != nil {
		return wire.App{}, fmt.Errorf("list apps: %w", err)
	}
	for _, app := range apps {
		if app.Name == name {
			return app, nil
		}
	}
	return wire.App{}, fmt.Errorf("app %s: %w", name, client.ErrNotFound)
}

func limitSettings(l *wire.Limits) setting.List {
	return append(appconfig.Limits(new(clusterpb.Limits)).Bind(l), networkSettings(&l.Network)...)
}

func limitRows(t *table, limits setting.List) {
	for _, s := range limits {
		value := s.Get()
		if !s.IsSet() {
			value = ""
		}
		t.row(strings.ReplaceAll(s.Flag(), "-", " "), value)
	}
}

func (g appCommands) limitsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "limits APP", Short: "Change the limits of an app",
		Long: `Change the limits of an app and print them. Limits that you leave out stay unchanged,
and 0 removes a limit. You can set limits before the app's first deployment.

Every app has a storage quota. --max-storage 0 restores the default, which is about a
quarter of a node's disk.

APP may be a pattern such as 'pr-*'. The apps that match it inherit its limits, and share
its quotas for storage and state.`,
		Example: "  covey app limits shop --max-functions 20 --max-memory 1GiB --max-storage 50GiB\n  covey app limits shop --rate 0\n  covey app limits shop --budget-calls 1000000 --budget-stop",
		Args:    exactly(1, "APP"),
	}
	flags := addSettings(cmd, limitSettings(new(wire.Limits)))
	cmd.RunE = g.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
		app, err := findApp(cmd.Context(), c, args[0])
		settings := limitSettings(&app.Limits)
		changed := slices.ContainsFunc(settings, flags.Has)
		if err != nil && (!changed || !errors.Is(err, client.ErrNotFound)) {
			return err
		}
		if err := settings.Read(flags); err != nil {
			return &usageError{err}
		}
		if changed {
			if err := c.PutLimits(cmd.Context(), args[0], app.Limits, max(app.Revision, 1)); err != nil {
				return fmt.Errorf("set the limits of %s: %w", args[0], err)
			}
		}
		t := newTable("app", args[0])
		limitRows(t, settings)
		return g.printTable(t, app.Limits)
	})
	return cmd
}

func (g appCommands) deleteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "delete APP", Short: "Delete an app and everything in it",
		Long: `Delete an app with its functions, triggers, domains, data and limits, and revoke the tokens
that are confined to it. This cannot be undone. If it is interrupted, run it again.`,
		Example: "  covey app delete shop\n  covey app delete shop --yes",
		Args:    exactly(1, "APP"),
	}
	confirm := g.confirmation(cmd)
	cmd.RunE = g.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
		remove := c.DeleteApp
		stops := alsoStops(cmd.Context(), c, args[0], "")
		if stops != "" {
			remove = c.DeleteAppWithExecutions
		}
		if err := confirm("delete app %s with all its functions and data%s", args[0], stops); err != nil {
			return err
		}
		if err := remove(cmd.Context(), args[0]); err != nil {
			return fmt.Errorf("delete app %s: %w", args[0], err)
		}
		g.say("deleted app %s%s", args[0], stops)
		return nil
	})
	return cmd
}
