package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// invokeLater has a call stored, and waits for its end if asked to.
func (a *app) invokeLater(ctx context.Context, c *client.Client, call *client.Call, in *invocation) error {
	id, err := c.InvokeAsync(ctx, call, client.Later{Callback: in.callback, Key: in.once})
	if err != nil {
		return fmt.Errorf("invoke %s/%s: %w", call.App, call.Function, err)
	}
	if !in.wait {
		if a.json() {
			return a.printJSON(wire.Accepted{ID: id})
		}
		_, err = fmt.Fprintln(a.env.Stdout, id)
		return err
	}
	done, err := c.WaitInvocation(ctx, call.App, id)
	if err != nil {
		return fmt.Errorf("wait for %s, which goes on: %w", id, err)
	}
	return a.showResult(ctx, c, done)
}

// showResult prints what a call led to. One that failed ends the command as a failed
// function does.
func (a *app) showResult(ctx context.Context, c *client.Client, in *wire.Invocation) error {
	if in.Status != wire.InvocationSucceeded {
		reason := in.Reason
		if len(in.Error) > 0 {
			reason = string(in.Error)
		}
		return fmt.Errorf("%w: %s %s after %d attempts: %s", client.ErrFunction, in.ID, in.Status, in.Attempts, reason)
	}
	if err := c.InvocationResult(ctx, in.App, in.ID, a.env.Stdout); err != nil {
		return fmt.Errorf("read the result of %s: %w", in.ID, err)
	}
	return nil
}

// invocationCommand is `covey invocation`.
func (a *app) invocationCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "invocation",
		Short: "Asynchronous calls: what became of them",
		Long: `A call that was made with --async, or in the asynchronous way of AWS Lambda or OpenFaaS,
can be asked for by its id until a day after its end.`,
		Example: `  covey invocation list report
  covey invocation show 01JD3Y3K9V6T5R0ZC8M2B1X4QF`,
		Args: none,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(a.invocationShowCommand(), a.invocationListCommand(), a.invocationCancelCommand())
	return cmd
}

func (a *app) invocationShowCommand() *cobra.Command {
	var result, wait bool
	cmd := &cobra.Command{
		Use:   "show ID",
		Short: "Show how far a call is, or its result",
		Example: `  covey invocation show 01JD3Y3K9V6T5R0ZC8M2B1X4QF
  covey invocation show 01JD3Y3K9V6T5R0ZC8M2B1X4QF --wait --result > report.pdf`,
		Args: exactly(1, "ID"),
		RunE: a.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			ask := c.Invocation
			if wait {
				ask = c.WaitInvocation
			}
			in, err := ask(cmd.Context(), a.appName, args[0])
			if err != nil {
				return fmt.Errorf("show %s: %w", args[0], err)
			}
			switch {
			case result && !in.Over():
				return fmt.Errorf("%s is not over: it is %s", in.ID, in.Status)
			case result:
				return a.showResult(cmd.Context(), c, in)
			case a.json():
				return a.printJSON(in)
			}
			return a.showInvocation(in)
		}),
	}
	cmd.Flags().BoolVar(&result, "result", false, "print what the function answered, and nothing else")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the call is over")
	return cmd
}

// showInvocation prints a call for people.
func (a *app) showInvocation(in *wire.Invocation) error {
	t := newTable("id", in.ID)
	function := in.App + "/" + in.Function
	if in.Version > 0 {
		function = fmt.Sprintf("%s:%d", function, in.Version)
	}
	t.row("function", function)
	t.row("status", in.Status)
	t.row("attempts", fmt.Sprint(in.Attempts))
	t.row("accepted", in.Accepted)
	if !in.Next.IsZero() {
		t.row("next attempt", in.Next)
	}
	if !in.Finished.IsZero() {
		t.row("finished", fmt.Sprintf("%s, %s after it was accepted", cell(in.Finished), in.Finished.Sub(in.Accepted).Round(time.Millisecond)))
	}
	if in.Node != "" {
		t.row("node", in.Node)
	}
	if in.Reason != "" {
		t.row("reason", in.Reason)
	}
	if in.Status == wire.InvocationSucceeded {
		t.row("answer", fmt.Sprintf("%s of %s", size(in.Bytes), cell(in.ContentType)))
	}
	return t.write(a.env.Stdout)
}

func (a *app) invocationListCommand() *cobra.Command {
	var since string
	var limit int
	cmd := &cobra.Command{
		Use:   "list [[APP/]NAME]",
		Short: "List calls: those that are not over, and those of the last day",
		Example: `  covey invocation list
  covey invocation list shop/report --since 1h`,
		Args: between(0, 1, "NAME"),
		RunE: a.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			app, function := a.appName, ""
			var from time.Time
			var err error
			if len(args) == 1 {
				if app, function, err = a.function(args[0]); err != nil {
					return err
				}
			}
			if since != "" {
				if from, err = moment(since); err != nil {
					return usagef("--since: %w", err)
				}
			}
			found, err := c.Invocations(cmd.Context(), app, function, from, limit)
			if err != nil {
				return fmt.Errorf("list calls of %s: %w", app, err)
			}
			if a.json() {
				return json.NewEncoder(a.env.Stdout).Encode(found)
			}
			t := newTable("ID", "FUNCTION", "STATUS", "ATTEMPTS", "ACCEPTED", "REASON")
			for _, in := range found.Items {
				t.row(in.ID, in.Function, in.Status, fmt.Sprint(in.Attempts), in.Accepted, in.Reason)
			}
			if found.More {
				a.say("There are more: see --limit and --since.")
			}
			return t.write(a.env.Stdout)
		}),
	}
	cmd.Flags().StringVar(&since, "since", "", "calls from a time (RFC 3339) or a duration ago (default a day)")
	cmd.Flags().IntVar(&limit, "limit", 100, "how many at most")
	return cmd
}

func (a *app) invocationCancelCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "cancel ID...",
		Short:   "End calls: those that wait will not run, those that run are stopped",
		Example: `  covey invocation cancel 01JD3Y3K9V6T5R0ZC8M2B1X4QF`,
		Args:    cobra.MinimumNArgs(1),
		RunE: a.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			var errs []error
			for _, id := range args {
				if err := c.CancelInvocation(cmd.Context(), a.appName, id); err != nil {
					errs = append(errs, fmt.Errorf("cancel %s: %w", id, err))
				}
			}
			return errors.Join(errs...)
		}),
	}
}
