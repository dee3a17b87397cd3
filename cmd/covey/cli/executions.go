package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/events/durable"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// executionCommands inspect and control the executions of durable functions.
type executionCommands struct{ *session }

const resumeHelp = `Finished steps do not run again.

A failed execution repeats the steps that made it fail, on the version that a new call would get.
An open execution keeps its version unless you give --version. If that version's code does not fit the
steps so far, the command fails, and the execution keeps its version and status.

When you change the code, add new steps only after those that have already run. Covey cannot check that
for steps without names, so the command asks before it moves an execution that has finished one.`

// command is `covey execution`.
func (g executionCommands) command() *cobra.Command {
	cmd := group("execution", "Inspect and control the executions of durable functions", g.listCommand(), g.showCommand(), g.callbackCommand(), g.deleteCommand(),
		g.changeCommand("stop", "End an execution permanently", "A running step is not interrupted, and finished steps are not undone.", (*client.Client).StopExecution),
		g.changeCommand("pause", "Pause an execution", "A running invocation ends once none of its steps is running. Timers and callbacks stay active.", (*client.Client).PauseExecution),
		g.changeCommand("resume", "Resume a paused or failed execution, or move one to another version", resumeHelp, (*client.Client).ResumeExecution))
	for _, sub := range cmd.Commands() {
		sub.ValidArgsFunction = g.complete
	}
	return cmd
}

// complete offers functions, and then the latest executions of one.
func (g executionCommands) complete(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	if len(args) == 0 {
		return g.functionNames()(cmd, args, prefix)
	}
	return g.completer(func(ctx context.Context, c *client.Client) (names []string, _ error) {
		app, function, err := g.parseName(args[0])
		if err != nil || len(args) > 1 || cmd.Name() == "list" {
			return nil, err
		}
		page, err := c.Executions(ctx, app, wire.ExecutionQuery{Function: function, Open: !slices.Contains([]string{"show", "delete", "resume"}, cmd.Name())})
		for _, x := range page.Items {
			names = append(names, x.Name)
		}
		return names, err
	})(cmd, nil, prefix)
}

func pageFlags(cmd *cobra.Command, q *wire.ExecutionQuery) {
	limitFlag(cmd, &q.Limit, 100)
	cmd.Flags().StringVar(&q.Prefix, "prefix", "", "list only the function's executions whose names begin with this, by name")
	cmd.Flags().StringVar(&q.Marker, "marker", "", "continue where the previous page ended")
}

func (g executionCommands) listCommand() *cobra.Command {
	var q wire.ExecutionQuery
	cmd := &cobra.Command{
		Use: "list [[APP/]FUNCTION]", Short: "List executions, newest first", Args: between(0, 1, "at most a FUNCTION"),
		Example: "  covey execution list --open\n  covey execution list shop/order --status failed",
		RunE: g.withName(func(cmd *cobra.Command, c *client.Client, app, function string, _ []string) error {
			q.Function = function
			page, err := c.Executions(cmd.Context(), app, q)
			if err != nil {
				return fmt.Errorf("list the executions of %s: %w", app, err)
			} else if page.Next != "" {
				defer g.say("for older executions, add --marker %s", page.Next)
			}
			t := newTable("FUNCTION", "NAME", "VERSION", "STATUS", "STARTED", "TOOK")
			for _, x := range page.Items {
				t.row(x.Function, x.Name, x.Version, executionStatus(x), x.Started, timeTaken(x.Started, x.Ended))
			}
			return g.printTable(t, page)
		}),
	}
	filterFlags(cmd, &q)
	pageFlags(cmd, &q)
	return cmd
}

func filterFlags(cmd *cobra.Command, q *wire.ExecutionQuery) {
	statuses := strings.ToLower(strings.Join(durable.Statuses(), ", "))
	cmd.Flags().StringVar(&q.Status, "status", "", "select only those with this status ("+statuses+")")
	cmd.Flags().BoolVar(&q.Open, "open", false, "select the executions that have not ended")
	cmd.Flags().Uint64Var(&q.Version, "on-version", 0, "select the executions on this version")
	groupFlag(cmd, &q.Group, "select the executions that were started in this group")
	completeFlag(cmd, "status", strings.Split(statuses, ", ")...)
}

func executionStatus(x wire.Execution) string {
	if x.Failures > 0 {
		return fmt.Sprintf("%s (failed invocations: %d)", x.Status, x.Failures)
	}
	return x.Status
}

func timeTaken(start, end time.Time) string {
	if end.IsZero() {
		return ""
	} else if d := end.Sub(start); d < time.Minute {
		return d.String()
	}
	return end.Sub(start).Round(time.Second).String()
}

func (g executionCommands) showCommand() *cobra.Command {
	var q wire.ExecutionQuery
	cmd := &cobra.Command{
		Use: "show [APP/]FUNCTION NAME", Short: "Show an execution's timeline, and what it waits for", Args: exactly(2, "FUNCTION and NAME"),
		Long: `Show an execution, what it waits for, and a timeline of its latest events. -o json has longer
payloads, and the stacks of errors. The ID of an invocation works with covey logs and covey invocation show.`,
		Example: "  covey execution show order order-17\n  covey execution show shop/order order-17 --limit 1000 -o json",
		RunE: g.withName(func(cmd *cobra.Command, c *client.Client, app, function string, args []string) error {
			q.Function = function
			x, err := c.Execution(cmd.Context(), app, args[1], q)
			if err != nil {
				return fmt.Errorf("show execution %s: %w", args[1], err)
			}
			if x.Earlier != "" {
				defer g.say("for earlier events, add --marker %s", x.Earlier)
			}
			if g.json() {
				return g.printJSON(x)
			}
			return errors.Join(g.showSummary(x), g.showTimeline(x))
		}),
	}
	pageFlags(cmd, &q)
	return cmd
}

func (g executionCommands) showSummary(x *wire.ExecutionDetail) error {
	t := newTable("execution", x.Name)
	t.row("function", fmt.Sprintf("%s/%s:%d", x.App, x.Function, x.Version))
	t.row("status", executionStatus(x.Execution))
	t.row("started", x.Started)
	if x.Ended.IsZero() {
		t.row("times out", x.Deadline)
	} else {
		t.row("ended", cell(x.Ended)+", after "+timeTaken(x.Started, x.Ended))
	}
	optional := func(name, text string) {
		if text != "" {
			t.row(name, excerpt(text, 500))
		}
	}
	optional("group", x.Group)
	optional("invocation", x.Invocation)
	optional("input", x.Input)
	optional("result", x.Result)
	optional("error", x.Error)
	for _, e := range x.Waiting {
		text := strings.TrimSuffix(e.Label()+", "+e.Note, ", ")
		if !e.Until.IsZero() {
			text += ", until " + cell(e.Until)
		}
		optional("waits for", text)
		optional("callback ID", e.Callback)
	}
	if x.Redacted {
		t.row("hidden", "inputs, results and callback IDs, because the token lacks the invoke scope")
	}
	return t.write(g.env.Stdout)
}

func (g executionCommands) showTimeline(x *wire.ExecutionDetail) error {
	if len(x.Timeline) == 0 {
		return nil
	}
	t := newTable("STARTED", "OPERATION", "STATUS", "TOOK", "DETAIL")
	for _, e := range x.Timeline {
		failure, _, _ := strings.Cut(e.Error, "\n")
		detail := strings.TrimSpace(e.Note + " " + cmp.Or(failure, e.Result))
		t.row(e.Started, strings.Repeat("  ", min(e.Depth, 10))+e.Label(), e.Status, timeTaken(e.Started, e.Ended), excerpt(detail, 120))
	}
	fmt.Fprintln(g.env.Stdout)
	return t.write(g.env.Stdout)
}

// excerpt returns the first characters of a text as one line. See [escaped] for the other control characters.
func excerpt(text string, limit int) string {
	line := []rune(strings.Join(strings.Fields(text), " "))
	if len(line) > limit {
		line = append(line[:limit], '…')
	}
	return string(line)
}

type executionChange func(c *client.Client, ctx context.Context, app, function, name string, in wire.ExecutionChange) (*wire.Execution, error)

func (g executionCommands) changeCommand(verb, short, more string, change executionChange) *cobra.Command {
	var in wire.ExecutionChange
	var q wire.ExecutionQuery
	cmd := &cobra.Command{
		Use: verb + " [APP/]FUNCTION [NAME]", Short: short, Args: between(1, 2, "FUNCTION, and a NAME or a filter"),
		Long:    short + ". " + more + "\n\nInstead of a NAME, --status or --open selects many executions.",
		Example: fmt.Sprintf("  covey execution %s order order-17 --reason 'ticket 4711'\n  covey execution %[1]s order --open --on-version 3", verb),
	}
	cmd.Flags().StringVar(&in.Reason, "reason", "", "reason to record in the execution's history")
	filterFlags(cmd, &q)
	confirm := func(string, ...any) error { return nil }
	switch verb {
	case "stop":
		confirm = g.confirmation(cmd)
	case "pause":
		cmd.Flags().BoolVar(&in.PauseTimeout, "pause-timeout", false, "postpone the execution's timeout by the length of the pause")
	case "resume":
		yesFlag(cmd)
		cmd.Flags().StringVar(&in.Version, "version", "", "version or alias to resume on")
		cmd.Example += " --version live\n  covey execution resume order --status failed"
	}
	cmd.RunE = g.withName(func(cmd *cobra.Command, c *client.Client, app, function string, args []string) error {
		one := func(name string) (*wire.Execution, error) { return change(c, cmd.Context(), app, function, name, in) }
		if len(args) == 2 && q == (wire.ExecutionQuery{}) {
			x, err := one(args[1])
			if err != nil {
				return fmt.Errorf("%s execution %s: %w", verb, args[1], err)
			}
			return g.showChanged(x)
		}
		if len(args) == 2 || q.Status == "" && !q.Open {
			return usagef("give either a NAME, or select executions with --status or --open")
		}
		if err := confirm("%s all the selected executions of %s/%s permanently", verb, app, function); err != nil {
			return err
		}
		q.Function = function
		if err := g.changeAll(cmd.Context(), c, app, q, one); err != nil {
			return fmt.Errorf("%s the executions of %s: %w", verb, function, err)
		}
		return nil
	})
	return cmd
}

// changeAll prints each execution as it changes.
func (g executionCommands) changeAll(ctx context.Context, c *client.Client, app string, q wire.ExecutionQuery, change func(name string) (*wire.Execution, error)) error {
	var printing sync.Mutex
	n, err := c.EachExecution(ctx, app, q, func(selected wire.Execution) error {
		x, err := change(selected.Name)
		printing.Lock()
		defer printing.Unlock()
		if err != nil {
			g.say("error for %s: %s", selected.Name, excerpt(err.Error(), 400))
			return err
		}
		return g.showChanged(x)
	})
	if n == 0 && err == nil {
		g.say("no execution matches")
	}
	return err
}

func (g executionCommands) showChanged(x *wire.Execution) error {
	if g.json() {
		return g.printJSON(x)
	}
	g.say("execution %s: %s on version %d", x.Name, x.Status, x.Version)
	return nil
}

func (g executionCommands) deleteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "delete [APP/]FUNCTION NAME", Short: "Delete an execution that has ended, which frees its name", Args: exactly(2, "FUNCTION and NAME"),
		Example: "  covey execution delete order order-17",
	}
	confirm := g.confirmation(cmd)
	cmd.RunE = g.withName(func(cmd *cobra.Command, c *client.Client, app, function string, args []string) error {
		if err := confirm("delete the history of execution %s, and let its name start another", args[1]); err != nil {
			return err
		} else if err := c.DeleteExecution(cmd.Context(), app, function, args[1]); err != nil {
			return fmt.Errorf("delete execution %s: %w", args[1], err)
		}
		g.say("deleted execution %s", args[1])
		return nil
	})
	return cmd
}

func (g executionCommands) callbackCommand() *cobra.Command {
	var in wire.CallbackAnswer
	payload := payloadFlags{contentType: "application/json"} // a result is always text
	cmd := &cobra.Command{
		Use: "callback {ID | [APP/]FUNCTION NAME}", Short: "Answer a callback that an execution waits for", Args: between(1, 2, "an ID, or FUNCTION and NAME"),
		Long: `Answer a callback with the result from --data, --file or piped standard input, or make it fail.
Give the callback's ID, or an execution that waits for exactly one callback.`,
		Example: `  covey execution callback order order-17 -d '{"by":"Ada"}'
  covey execution callback "$ID" --error 'out of stock'`,
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, args []string) (err error) {
			if cmd.Flags().Changed("error") && in.Error == "" {
				return usagef("--error needs a message")
			}
			if in.ID, err = g.callbackID(cmd.Context(), c, args); err != nil {
				return err
			}
			ref, err := durable.ParseCallback(in.ID)
			if err != nil {
				return &usageError{err}
			}
			if in.Error == "" && !in.Heartbeat {
				result, _, err := payload.read(cmd, c, ref.App)
				if err != nil {
					return err
				}
				in.Result = string(result)
			}
			if err := c.AnswerCallback(cmd.Context(), ref.App, in); err != nil {
				return fmt.Errorf("answer the callback: %w", err)
			}
			g.say("delivered")
			return nil
		}),
	}
	payload.registerBody(cmd)
	cmd.Flags().StringVar(&in.Error, "error", "", "make the callback fail with this message")
	cmd.Flags().BoolVar(&in.Heartbeat, "heartbeat", false, "send only a heartbeat, to report that the work is still running")
	cmd.MarkFlagsMutuallyExclusive("data", "file", "error", "heartbeat")
	return cmd
}

func (g executionCommands) callbackID(ctx context.Context, c *client.Client, args []string) (string, error) {
	if len(args) == 1 {
		return args[0], nil
	}
	app, function, err := g.parseName(args[0])
	if err != nil {
		return "", err
	}
	x, err := c.Execution(ctx, app, args[1], wire.ExecutionQuery{Function: function, Limit: 1})
	switch open := slices.DeleteFunc(x.Waiting, func(e wire.TimelineEntry) bool { return e.Callback == "" }); {
	case err != nil:
		return "", fmt.Errorf("find the callback: %w", err)
	case x.Redacted:
		return "", fmt.Errorf("%w: the token lacks the invoke scope", client.ErrDenied)
	case len(open) == 0:
		return "", fmt.Errorf("%w: execution %s (%s) waits for no callback", client.ErrConflict, x.Name, x.Status)
	case len(open) > 1:
		return "", usagef("execution %s waits for several callbacks; give an ID from `covey execution show %s %[1]s`", x.Name, args[0])
	default:
		return open[0].Callback, nil
	}
}

// alsoStops names the open executions that need a function, or with "" an app, as the end of a sentence about
// its deletion. It returns "" if there are none or it cannot tell; the server then checks by itself.
func alsoStops(ctx context.Context, c *client.Client, app, function string) string {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	page, err := c.Executions(ctx, app, wire.ExecutionQuery{Function: function, Open: true})
	if err != nil {
		return ""
	}
	var text string
	if page.Callers != "" {
		text = ", which the open executions of " + page.Callers + " may call"
	}
	if len(page.Items) > 0 {
		text += ", stopping " + page.OpenNames()
	}
	return text
}

// sayGoesOn tells the user that the execution of an abandoned call is still open, if there is one.
func (g executionCommands) sayGoesOn(ctx context.Context, c *client.Client, call *client.Call, failure error) {
	lost, ok := errors.AsType[*client.UnknownOutcomeError](failure)
	if !ok {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	name := cmp.Or(call.Execution, lost.RequestID)
	if _, err := c.Execution(ctx, call.App, name, wire.ExecutionQuery{Function: call.Function, Limit: 1}); err == nil || call.Execution != "" && !errors.Is(err, client.ErrNotFound) {
		g.say("the execution goes on; see `covey execution show %s/%s %s`", call.App, call.Function, name)
	}
}
