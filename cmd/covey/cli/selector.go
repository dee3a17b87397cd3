package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// This file has the commands that act on many asynchronous calls at once.

// selectorFlags adds the flags that select asynchronous calls, except for --status, whose values depend on the command.
func selectorFlags(cmd *cobra.Command, sel *wire.Selector) {
	filterFlag(cmd, &sel.Function, "function", "select only the calls of this function, named as for covey invoke")
	groupFlag(cmd, &sel.Group, "select only the asynchronous calls of this group")
	filterFlag(cmd, &sel.ErrorType, "error-type", "select only asynchronous calls whose last error has this type, such as ValueError")
	causeFlag(cmd, &sel.Cause)
	sinceFlag(cmd, &sel.Since)
	untilFlag(cmd, &sel.Until)
}

// selectedApp returns the app whose calls the flags select, and removes it from --function.
func (s *session) selectedApp(sel *wire.Selector) (string, error) {
	if sel.Function == "" {
		return s.appName, nil
	}
	app, _, _, err := s.target(sel.Function)
	sel.Function = strings.TrimPrefix(sel.Function, app+"/")
	return app, err
}

func causeFlag(cmd *cobra.Command, cause *string) {
	filterFlag(cmd, cause, "cause", "select only those whose last failure has this `cause`, as the console names it")
}

// filterFlag adds a flag that refuses an empty value, with which a script's unset variable would select everything.
func filterFlag(cmd *cobra.Command, value *string, name, help string) {
	cmd.Flags().Var(filter{value, func(text string) error {
		if text == "" {
			return fmt.Errorf("the %s must not be empty", name)
		}
		return nil
	}}, name, help)
}

// groupFlag adds --group, which refuses an empty name too.
func groupFlag(cmd *cobra.Command, group *string, help string) {
	cmd.Flags().Var(filter{group, wire.CheckGroup}, "group", help)
}

// filter is a string flag that checks its value.
type filter struct {
	value *string
	check func(string) error
}

func (f filter) String() string { return *f.value }
func (filter) Type() string     { return "string" }

func (f filter) Set(text string) error {
	*f.value = text
	return f.check(text)
}

// describeSelector returns words such as "the waiting calls of app shop with function resize".
func describeSelector(app string, sel wire.Selector, statuses string) string {
	var parts []string
	if sel.ID != "" {
		parts = append(parts, "ID "+sel.ID)
	}
	if sel.Function != "" {
		parts = append(parts, "function "+sel.Function)
	}
	if sel.Group != "" {
		parts = append(parts, fmt.Sprintf("group %q", sel.Group))
	}
	if sel.ErrorType != "" {
		parts = append(parts, "error type "+sel.ErrorType)
	}
	if sel.Cause != "" {
		parts = append(parts, fmt.Sprintf("cause %q", sel.Cause))
	}
	if !sel.Since.IsZero() {
		parts = append(parts, "a time since "+sel.Since.Format(time.DateTime))
	}
	if !sel.Until.IsZero() {
		parts = append(parts, "a time before "+sel.Until.Format(time.DateTime))
	}
	text := fmt.Sprintf("all %s calls of app %s", statuses, app)
	if len(parts) > 0 {
		text += " with " + strings.Join(parts, " and ")
	}
	return text
}

func (g invocationCommands) cancelCommand() *cobra.Command {
	var sel wire.Selector
	cmd := &cobra.Command{
		Use: "cancel [ID...]", Short: "Cancel asynchronous calls and jobs",
		Long: `Cancel asynchronous calls and jobs by their IDs, or all that match the flags. A waiting call
does not run. A running one is stopped, and ends as cancelled once its handler has returned.
--since and --until refer to when a call was accepted.`,
		Example: `  covey invocation cancel 01JD3Y3K9V6T5R0ZC8M2B1X4QF
  covey invocation cancel --group acme
  covey invocation cancel --function resize --status waiting --since 10m`,
	}
	selectorFlags(cmd, &sel)
	filterFlag(cmd, &sel.Status, "status", "select only calls that are waiting or running"+narrowsWaiting)
	confirm := g.confirmation(cmd)
	cmd.Args = func(_ *cobra.Command, ids []string) error {
		if byFlags := sel != (wire.Selector{}); byFlags == (len(ids) > 0) {
			return usagef("give either IDs, or flags that select calls, such as --group or --function")
		}
		return nil
	}
	cmd.RunE = g.with(func(cmd *cobra.Command, c *client.Client, ids []string) error {
		if len(ids) > 0 {
			var errs []error
			for _, id := range ids {
				if err := c.CancelInvocation(cmd.Context(), g.appName, id); err != nil {
					errs = append(errs, fmt.Errorf("cancel %s: %w", id, err))
				}
			}
			return errors.Join(errs...)
		}
		app, err := g.selectedApp(&sel)
		if err != nil {
			return err
		}
		if err := confirm("cancel %s", describeSelector(app, sel, cmp.Or(sel.Status, "waiting and running"))); err != nil {
			return err
		}
		n, err := c.CancelInvocations(cmd.Context(), app, sel)
		if err != nil {
			return err
		}
		return g.printLine(wire.Affected{Affected: n}, "calls cancelled: %d", n)
	})
	return cmd
}

func (g invocationCommands) redriveCommand() *cobra.Command {
	var sel wire.Selector
	cmd := &cobra.Command{
		Use: "redrive", Short: "Give failed asynchronous calls new attempts",
		Long: `Return the failed asynchronous calls and jobs that match the flags to their queues. They keep
their IDs. Without flags, it takes all of the app's. --since and --until refer to when a call was accepted.`,
		Example: `  covey invocation redrive --group acme
  covey invocation redrive --function resize --error-type TimeoutError --since 6h`,
		Args: none,
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			app, err := g.selectedApp(&sel)
			if err != nil {
				return err
			}
			n, err := c.RedriveInvocations(cmd.Context(), app, sel)
			if err != nil {
				return err
			}
			if n == 0 {
				g.say("no failed call matched; for calls with attempts left, run `covey queue retry`")
			}
			return g.printLine(wire.Affected{Affected: n}, "calls redriven: %d", n)
		}),
	}
	selectorFlags(cmd, &sel)
	filterFlag(cmd, &sel.ID, "id", "select only the call with this ID")
	filterFlag(cmd, &sel.Status, "status", "failed, which is the only status that can be redriven")
	return cmd
}

func (g invocationCommands) deleteCommand() *cobra.Command {
	var sel wire.Selector
	cmd := &cobra.Command{
		Use: "delete", Short: "Delete the stored results of finished calls",
		Long: `Delete the status, the response and the progress of the finished asynchronous calls and jobs that
match the flags. This frees their part of the app's storage quota. A failed call keeps its dead letter,
which "covey dlq purge" deletes. --since and --until refer to when a call was accepted.`,
		Example: `  covey invocation delete --status succeeded
  covey invocation delete --function shop/report --until 1h`,
		Args: func(cmd *cobra.Command, args []string) error {
			if sel == (wire.Selector{}) {
				return usagef("select the calls with flags, such as --status succeeded, --function or --id")
			}
			return none(cmd, args)
		},
	}
	selectorFlags(cmd, &sel)
	filterFlag(cmd, &sel.ID, "id", "select only the call with this ID")
	filterFlag(cmd, &sel.Status, "status", "select only calls that have ended as succeeded, failed or cancelled")
	confirm := g.confirmation(cmd)
	cmd.RunE = g.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
		app, err := g.selectedApp(&sel)
		if err != nil {
			return err
		}
		if err := confirm("delete the results of %s", describeSelector(app, sel, cmp.Or(sel.Status, "finished"))); err != nil {
			return err
		}
		n, err := c.DeleteInvocations(cmd.Context(), app, sel)
		if err != nil {
			return err
		}
		return g.printLine(wire.Affected{Affected: n}, "results deleted: %d", n)
	})
	return cmd
}

func (g invocationCommands) countCommand() *cobra.Command {
	var group string
	var wait bool
	cmd := &cobra.Command{
		Use: "count --group NAME", Short: "Count the calls of a group, or wait for them",
		Long: `Count the asynchronous calls and the queues' messages of a group, by their status. The counts of those
that have ended last until a day after the group's last one.

If the token has the read scope, the counts include the group's durable executions. --wait does not wait
for one that is suspended.`,
		Example: "  covey invocation count --group acme\n  covey invocation count --group upload-42 --wait -o json",
		Args: func(cmd *cobra.Command, args []string) error {
			if group == "" {
				return usagef("name the group with --group")
			}
			return none(cmd, args)
		},
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			count := c.Group
			if wait {
				count = c.WaitGroup
			}
			counts, err := count(cmd.Context(), g.appName, group)
			if err == nil && counts.Map == nil { // a map counts its own inputs
				counts, err = g.withExecutions(cmd.Context(), c, counts)
			}
			if err != nil {
				return fmt.Errorf("count the calls of group %q: %w", group, err)
			}
			if counts.Map != nil && !g.json() {
				return g.showMap(counts)
			}
			t := newTable("GROUP", "WAITING", "RUNNING", "SUCCEEDED", "FAILED", "CANCELLED", "TOTAL")
			t.row(counts.Group, counts.Waiting, counts.Running, counts.Succeeded, counts.Failed, counts.Cancelled, counts.Total)
			return g.printTable(t, counts)
		}),
	}
	groupFlag(cmd, &group, "the group to count")
	cmd.Flags().BoolVar(&wait, "wait", false, "first wait until none of its calls waits or runs")
	return cmd
}

// withExecutions returns a group's counts as the console shows them. It returns calls if the group has no executions, or the token may not see them.
func (g invocationCommands) withExecutions(ctx context.Context, c *client.Client, calls *wire.Group) (*wire.Group, error) {
	found, err := c.SurveyGroups(ctx, g.appName, wire.GroupQuery{Name: calls.Group})
	if errors.Is(err, client.ErrDenied) || errors.Is(err, client.ErrNotFound) { // 0.3 has no surveys
		return calls, nil
	} else if err != nil {
		return nil, err
	}
	if len(found.Items) == 0 || len(found.Items[0].Executions) == 0 {
		return calls, nil
	}
	group := &found.Items[0]
	if slices.ContainsFunc(group.Executions, func(x wire.GroupExecutions) bool { return x.More }) {
		g.say("note: the group has more executions than these counts include")
	}
	return new(group.WithExecutions()), nil
}
