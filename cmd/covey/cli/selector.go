package cli

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// This file has the commands that act on many asynchronous calls at once.

// selectorFlags adds the flags that select asynchronous calls, except for --status, whose values depend on the command.
func selectorFlags(cmd *cobra.Command, sel *wire.Selector) {
	f := cmd.Flags()
	f.StringVar(&sel.Function, "function", "", "select only the calls of this function")
	groupFlag(cmd, &sel.Group, "select only the asynchronous calls of this group")
	f.StringVar(&sel.ErrorType, "error-type", "", "select only asynchronous calls whose last error has this type, such as ValueError")
	causeFlag(cmd, &sel.Cause)
	sinceFlag(cmd, &sel.Since)
	untilFlag(cmd, &sel.Until)
}

// causeFlag adds --cause. Like groupFlag, it refuses an empty value.
func causeFlag(cmd *cobra.Command, cause *string) {
	cmd.Flags().Func("cause", "select only those whose last failure has this `cause`, as the console names it", func(text string) error {
		if *cause = text; text == "" {
			return errors.New("the cause must not be empty")
		}
		return nil
	})
}

// groupFlag adds --group. It refuses an empty name, with which a script's unset variable would select every group.
func groupFlag(cmd *cobra.Command, group *string, help string) {
	cmd.Flags().Var((*groupValue)(group), "group", help)
}

type groupValue string

func (v *groupValue) String() string { return string(*v) }
func (*groupValue) Type() string     { return "string" }

func (v *groupValue) Set(text string) error {
	*v = groupValue(text)
	return wire.CheckGroup(text)
}

// describeSelector returns words such as "the waiting calls of app shop with function resize".
func describeSelector(app string, sel wire.Selector, statuses string) string {
	var parts []string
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
does not run, and a running one is stopped. --since and --until refer to when a call was accepted.`,
		Example: `  covey invocation cancel 01JD3Y3K9V6T5R0ZC8M2B1X4QF
  covey invocation cancel --group acme
  covey invocation cancel --function resize --status waiting --since 10m`,
	}
	selectorFlags(cmd, &sel)
	cmd.Flags().StringVar(&sel.Status, "status", "", "select only calls that are waiting or running, or of the waiting ones those that are ready, delayed or retrying")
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
		if err := confirm("cancel %s", describeSelector(g.appName, sel, cmp.Or(sel.Status, "waiting and running"))); err != nil {
			return err
		}
		n, err := c.CancelInvocations(cmd.Context(), g.appName, sel)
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
			n, err := c.RedriveInvocations(cmd.Context(), g.appName, sel)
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
	cmd.Flags().StringVar(&sel.ID, "id", "", "select only the call with this ID")
	cmd.Flags().StringVar(&sel.Status, "status", "", "failed, which is the only status that can be redriven")
	return cmd
}

func (g invocationCommands) countCommand() *cobra.Command {
	var group string
	var wait bool
	cmd := &cobra.Command{
		Use: "count --group NAME", Short: "Count the calls of a group, or wait for them",
		Long: `Count the asynchronous calls and the queues' messages of a group, by their status. The counts of those
that have ended last until a day after the group's last one.`,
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
