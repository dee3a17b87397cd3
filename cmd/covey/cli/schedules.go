package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// scheduleCommands are those of `covey schedule`.
type scheduleCommands struct{ *session }

func (g scheduleCommands) command() *cobra.Command {
	return group("schedule", "List and delete the schedules that programs have made", g.listCommand(), g.deleteCommand())
}

func (g scheduleCommands) listCommand() *cobra.Command {
	var limit int
	cmd := &cobra.Command{
		Use: "list [[APP/]NAME]", Short: "List the schedules of a task, a function or the app",
		Long:    `List the schedules that programs have made. Those of covey.yaml and of a task's declaration are triggers; see "covey trigger list schedule".`,
		Example: "  covey schedule list\n  covey schedule list shop/report -o json",
		Args:    between(0, 1, "NAME"), ValidArgsFunction: g.functionNames(),
		RunE: g.withName(func(cmd *cobra.Command, c *client.Client, app, name string, _ []string) error {
			all := []wire.Schedule{}
			more := false
			for page, err := range c.SchedulePages(cmd.Context(), app, name, limit) {
				if err != nil {
					return fmt.Errorf("list the schedules of %s: %w", app, err)
				}
				all = append(all, page.Items...)
				more = page.Next != ""
			}
			if more {
				g.say("more schedules exist; use --limit to see them")
			}
			t := newTable("FUNCTION", "KEY", "SCHEDULE", "ZONE", "LAST RUN", "NEXT RUN", "PROBLEM")
			for _, s := range all {
				t.row(s.Function, s.Key, s.Cron, s.Zone, s.Last, s.Next, s.Problem)
			}
			return g.printTable(t, all)
		}),
	}
	limitFlag(cmd, &limit, 100)
	return cmd
}

func (g scheduleCommands) deleteCommand() *cobra.Command {
	return &cobra.Command{
		Use: "delete [APP/]NAME KEY", Short: "Delete a schedule; the calls that it has submitted stay",
		Example: "  covey schedule delete shop/report customer-17",
		Args:    exactly(2, "NAME and KEY"), ValidArgsFunction: g.functionNames(),
		RunE: g.withName(func(cmd *cobra.Command, c *client.Client, app, name string, args []string) error {
			if err := c.DeleteSchedule(cmd.Context(), app, name, args[1]); err != nil {
				return fmt.Errorf("delete a schedule of %s/%s: %w", app, name, err)
			}
			g.say("deleted the schedule %q of %s/%s", args[1], app, name)
			return nil
		}),
	}
}
