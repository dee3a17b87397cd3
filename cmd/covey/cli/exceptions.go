package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

func (g advisoryCommands) policyCommand() *cobra.Command {
	var failOn string
	cmd := &cobra.Command{
		Use: "policy", Short: "Show or change which vulnerabilities block an app's deploys",
		Long: `Print an app's policy and exceptions. With --fail-on, change the policy first, which needs
the admin scope. It applies to every new version; deployed versions keep running.`,
		Example: "  covey advisories policy --app shop --fail-on high\n  covey advisories policy --app shop",
		Args:    none,
	}
	failOnFlag(cmd, &failOn)
	cmd.RunE = g.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
		if cmd.Flags().Changed("fail-on") {
			return g.changePolicy(cmd, c, func(p *wire.AdvisoryPolicy) error { p.FailOn = failOn; return nil })
		}
		return g.showPolicy(cmd, c, nil)
	})
	return cmd
}

func (g advisoryCommands) showPolicy(cmd *cobra.Command, c *client.Client, _ []string) error {
	app, err := findApp(cmd.Context(), c, g.appName)
	if err != nil {
		return err
	}
	return g.printPolicy(app.Limits.Advisories)
}

func (g advisoryCommands) exceptionCommand() *cobra.Command {
	return group("exception", "Manage the vulnerabilities that an app accepts", g.createExceptionCommand(), &cobra.Command{
		Use: "list", Short: "List an app's exceptions, with its policy", Example: "  covey advisories exception list --app shop",
		Args: none, RunE: g.with(g.showPolicy),
	}, &cobra.Command{
		Use: "delete ID", Short: "Stop accepting a vulnerability", Example: "  covey advisories exception delete CVE-2021-23337 --app shop",
		Args: exactly(1, "ID"), RunE: g.with(g.deleteException),
	})
}

func (g advisoryCommands) createExceptionCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "create ID", Short: "Accept a vulnerability in an app for a limited time",
		Long: `Add or replace an exception. Until it expires, the advisory causes no warning, refusal or
event in the app. ID is the advisory's ID or any of its aliases. The token needs the admin scope.`,
		Example: "  covey advisories exception create CVE-2021-23337 --app shop --expires 30d --reason unreachable",
		Args:    exactly(1, "ID"),
	}
	reason := cmd.Flags().String("reason", "", "why the vulnerability is acceptable (required)")
	until := cmd.Flags().String("expires", "", "expiry within a year, as days (30d) or as YYYY-MM-DD (required)")
	cmd.RunE = g.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
		expires, _ := time.ParseInLocation(time.DateOnly, *until, time.Local)
		if days, err := strconv.ParseUint(strings.TrimSuffix(*until, "d"), 10, 16); err == nil {
			expires = time.Now().AddDate(0, 0, int(days)).Truncate(time.Second)
		}
		if *reason == "" || !expires.After(time.Now()) {
			return usagef("an exception needs a --reason, and an --expires in the future, such as 30d or %s", time.Now().AddDate(0, 1, 0).Format(time.DateOnly))
		}
		return g.changePolicy(cmd, c, func(p *wire.AdvisoryPolicy) error {
			p.Exceptions = slices.DeleteFunc(p.Exceptions, func(e wire.AdvisoryException) bool {
				return strings.EqualFold(e.ID, args[0]) || e.Expires.Before(time.Now())
			})
			p.Exceptions = append(p.Exceptions, wire.AdvisoryException{ID: args[0], Reason: *reason, Expires: expires})
			return nil
		})
	})
	return cmd
}

func (g advisoryCommands) deleteException(cmd *cobra.Command, c *client.Client, args []string) error {
	id := args[0]
	return g.changePolicy(cmd, c, func(p *wire.AdvisoryPolicy) error {
		i := slices.IndexFunc(p.Exceptions, func(e wire.AdvisoryException) bool { return strings.EqualFold(e.ID, id) })
		if i < 0 {
			return fmt.Errorf("exception %s in app %s: %w", id, g.appName, client.ErrNotFound)
		}
		p.Exceptions = slices.Delete(p.Exceptions, i, i+1)
		return nil
	})
}

// changePolicy edits the policy, which is one of the app's limits, and prints it.
func (g advisoryCommands) changePolicy(cmd *cobra.Command, c *client.Client, edit func(*wire.AdvisoryPolicy) error) error {
	app, err := findApp(cmd.Context(), c, g.appName)
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		return err
	}
	if err := edit(&app.Limits.Advisories); err != nil {
		return err
	}
	if err := c.PutLimits(cmd.Context(), g.appName, app.Limits, max(app.Revision, 1)); err != nil {
		return fmt.Errorf("change the policy of %s: %w", g.appName, err)
	}
	return g.printPolicy(app.Limits.Advisories)
}

func (g advisoryCommands) printPolicy(p wire.AdvisoryPolicy) error {
	t := newTable("app", g.appName)
	t.row("fail on", cmp.Or(p.FailOn, "none"))
	for _, e := range p.Exceptions {
		state := "until "
		if e.Expires.Before(time.Now()) {
			state = "expired "
		}
		t.row("except "+e.ID, state+cell(e.Expires)+": "+e.Reason)
	}
	return g.printTable(t, p)
}
