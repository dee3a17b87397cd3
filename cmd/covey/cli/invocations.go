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

func (g invocationCommands) command() *cobra.Command {
	cmd := group("invocation", "List calls, and find why one failed or was slow",
		g.listCommand(), g.showCommand(), g.statsCommand(), g.countCommand(), g.cancelCommand(), g.redriveCommand(), g.deleteCommand())
	cmd.Example = "  covey invocation list hello --failed\n  covey invocation show 01JD3Y3K9V6T5R0ZC8M2B1X4QF"
	return cmd
}

// callStatuses lists the states of an asynchronous call, and the words that narrow the waiting ones.
var callStatuses = []string{
	wire.InvocationWaiting, wire.InvocationRunning, wire.InvocationSucceeded, wire.InvocationFailed, wire.InvocationCancelled, "ready", wire.WaitDelayed, wire.WaitRetrying,
}

// narrowsWaiting ends the help of a --status that accepts waiting.
const narrowsWaiting = "; ready, delayed and retrying select a part of the waiting ones"

// statusOf returns a call's state, with a note on why it waits or that it is being cancelled.
func statusOf(in *wire.Invocation) string {
	switch {
	case in.Cancelling:
		return in.Status + " (cancelling)"
	case in.After != "":
		return fmt.Sprintf("%s (for the group %s)", in.Status, in.After)
	case in.WaitReason != "":
		return in.Status + " (" + in.WaitReason + ")"
	}
	return in.Status
}

func (g invocationCommands) listCommand() *cobra.Command {
	var q wire.RequestQuery
	var sel wire.Selector
	var failed, slow, async, jobs, running bool
	cmd := &cobra.Command{
		Use: "list [[APP/]NAME]", Short: "List recent, failed, slow or asynchronous calls",
		Long: `List the calls of a function or the app, the newest first. Each node remembers its last 4,096.
An ID works with covey invocation show and covey logs --request-id.

--failed and --slow cover the last hour, or --since up to a day ago. Similar calls share a row.
--async, --jobs and --running list the asynchronous calls that are unfinished or still have a result.
So do --group, --error-type, --cause, --until and a --status such as waiting, which also select
among them.`,
		Example: `  covey invocation list
  covey invocation list shop/report --failed --since 6h
  covey invocation list shop/site --status 5xx --path /api/
  covey invocation list --jobs --running
  covey invocation list --group acme --status failed`,
		Args: between(0, 1, "NAME"), ValidArgsFunction: g.functionNames(), SuggestFor: []string{"request", "calls"},
		RunE: g.withName(func(cmd *cobra.Command, c *client.Client, app, name string, _ []string) error {
			if name != "" && sel.Function != "" {
				return usagef("name the function either as the argument or with --function")
			}
			if name == "" {
				var err error
				if app, err = g.selectedApp(&sel); err != nil {
					return err
				}
				name, _, _ = strings.Cut(sel.Function, ":")
			}
			q.Since = sel.Since
			if slices.Contains(callStatuses, q.Status) {
				sel.Status = q.Status
				q.Status = ""
			}
			queued := async || jobs || running || sel.Group+sel.Status+sel.ErrorType+sel.Cause != "" || !sel.Until.IsZero()
			if queued && failed && sel.Status == "" {
				sel.Status = wire.InvocationFailed
				failed = false
			}
			grouped := failed || slow
			web := q.Status+q.Path != ""
			switch {
			case grouped && queued, web && (grouped || queued):
				return usagef("use only one of these sets of flags: --failed and --slow; those for asynchronous calls; --path and an HTTP --status")
			case grouped:
				return g.listGroups(cmd.Context(), c, wire.HistoryQuery{App: app, Function: name, Since: q.Since}, failed, slow, q.Limit)
			case queued:
				return g.listAsync(cmd.Context(), c, wire.InvocationQuery{
					App: app, Function: cmp.Or(sel.Function, name), Group: sel.Group, Status: sel.Status, ErrorType: sel.ErrorType, Cause: sel.Cause, Since: sel.Since, Until: sel.Until,
					Limit: q.Limit, Jobs: jobs, Running: running,
				})
			}
			q.App = app
			q.Function = name
			return g.listRecent(cmd.Context(), c, q)
		}),
	}
	selectorFlags(cmd, &sel)
	limitFlag(cmd, &q.Limit, 100)
	f := cmd.Flags()
	f.BoolVar(&failed, "failed", false, "list failed calls, grouped by their error")
	f.BoolVar(&slow, "slow", false, "list calls that succeeded after a second or more")
	f.BoolVar(&async, "async", false, "list asynchronous calls with their status")
	f.BoolVar(&jobs, "jobs", false, "list only jobs")
	f.BoolVar(&running, "running", false, "list only asynchronous calls that are running")
	filterFlag(cmd, &q.Status, "status", "list only calls with this HTTP status, such as 404 or 5xx, or asynchronous ones that are waiting, running, succeeded, failed or cancelled"+narrowsWaiting)
	f.StringVar(&q.Path, "path", "", "list only requests whose path, as the function sees it, has this prefix")
	return cmd
}

func (g invocationCommands) listRecent(ctx context.Context, c *client.Client, q wire.RequestQuery) error {
	found, err := c.Requests(ctx, q)
	if err != nil {
		return fmt.Errorf("list calls of %s: %w", q.App, err)
	}
	g.warnOfMissing(found.Missing)
	if found.Next != "" {
		g.say("older calls exist; use --limit to see them")
	}
	t := newTable("TIME", "FUNCTION", "OUTCOME", "TOOK", "REQUEST ID", "HTTP")
	for _, r := range found.Items {
		var request string
		if r.Method != "" {
			request = fmt.Sprint(r.Status, " ", r.Method, " ", r.Path)
		}
		t.row(r.Start, fmt.Sprintf("%s:%d", r.Function, r.Version), r.Outcome, estimate(r.Took), r.RequestID, request)
	}
	return g.printTable(t, found.Items)
}

func (g invocationCommands) listAsync(ctx context.Context, c *client.Client, q wire.InvocationQuery) error {
	found, err := c.Invocations(ctx, q)
	if err != nil {
		return fmt.Errorf("list calls of %s: %w", q.App, err)
	}
	t := newTable("ID", "FUNCTION", "STATUS", "ATTEMPTS", "ACCEPTED", "GROUP", "REASON")
	for _, in := range found.Items {
		t.row(in.ID, in.Function, statusOf(&in), in.Attempts, in.Accepted, in.Group, in.Reason)
	}
	if found.More {
		g.say("more calls exist; use --limit or --since to see them")
	}
	return g.printTable(t, found)
}

func (g invocationCommands) showCommand() *cobra.Command {
	var result, wait bool
	cmd := &cobra.Command{
		Use: "show ID", Short: "Show a call's outcome, where it ran and where its time went",
		Long: `Show a call's outcome, which nodes it was sent to and why, whether it had a cold start, and how
long each step took. Nodes keep these records for recent calls only. An asynchronous call also has a
status and a result, which Covey keeps for its function's resultRetention, by default a day.

The ID is in the response header X-Covey-Request-Id, and in the output of "covey invoke -v".`,
		Example: `  covey invocation show 01JD3Y3K9V6T5R0ZC8M2B1X4QF
  covey invocation show 01JD3Y3K9V6T5R0ZC8M2B1X4QF -o json | jq '.record.attempts[-1].steps'
  covey invocation show 01JD3Y3K9V6T5R0ZC8M2B1X4QF --wait --result > report.pdf`,
		Args: exactly(1, "ID"), SuggestFor: []string{"explain"},
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			ask := c.Invocation
			if wait {
				ask = func(ctx context.Context, app, id string) (*wire.Invocation, error) { return g.await(ctx, c, app, id) }
			} else if !result {
				return g.show(cmd.Context(), c, args[0])
			}
			in, err := ask(cmd.Context(), g.appName, args[0])
			switch {
			case err != nil:
				return fmt.Errorf("show %s: %w", args[0], err)
			case !result:
				return g.show(cmd.Context(), c, args[0])
			case !in.Done():
				return fmt.Errorf("%s has not finished (status %s); use --wait", in.ID, in.Status)
			}
			return g.showResult(cmd.Context(), c, in)
		}),
	}
	cmd.Flags().BoolVar(&result, "result", false, "print only the response to the asynchronous call")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the asynchronous call has finished")
	return cmd
}

// show prints the status of an asynchronous call, and the record of a call that ran recently.
func (g invocationCommands) show(ctx context.Context, c *client.Client, id string) error {
	var call struct {
		*wire.Invocation
		Record *wire.Record `json:"record,omitempty"`
	}
	app := g.appName
	record, recordErr := c.Explain(ctx, id)
	if recordErr == nil {
		call.Record = record
		app = record.App
	}
	if recordErr != nil || record.Queue != "" { // a synchronous call needs no quorum to be shown
		in, err := c.Invocation(ctx, app, id)
		switch {
		case err == nil:
			call.Invocation = in
		case !errors.Is(err, client.ErrNotFound):
			return fmt.Errorf("show %s: %w", id, err)
		case recordErr != nil:
			return fmt.Errorf("show %s: %w", id, recordErr)
		}
	}
	if g.json() {
		return g.printJSON(call)
	}
	names := nodeNames(ctx, c)
	if call.Invocation != nil {
		call.Invocation.Node = cmp.Or(names[call.Invocation.Node], call.Invocation.Node)
		if err := g.showInvocation(call.Invocation); err != nil {
			return err
		}
		if err := g.showLastLines(ctx, c, call.Invocation); err != nil || call.Record == nil {
			return err
		}
		fmt.Fprintln(g.env.Stdout)
	}
	return timeline(g.env.Stdout, record, names)
}

// showLastLines prints the end of a failed call's log, if the caller may read it.
func (g invocationCommands) showLastLines(ctx context.Context, c *client.Client, in *wire.Invocation) error {
	if in.Status != wire.InvocationFailed {
		return nil
	}
	gap := "\n"
	for line, err := range c.Logs(ctx, wire.LogQuery{App: in.App, Function: in.Function, RequestID: in.ID, Tail: 10}) {
		if err != nil {
			break // the status is complete without them
		}
		fmt.Fprint(g.env.Stdout, gap)
		gap = ""
		if err := writeLine(g.env.Stdout, line, g.json()); err != nil {
			return err
		}
	}
	return nil
}

// showInvocation prints a call's status as a table.
func (g invocationCommands) showInvocation(in *wire.Invocation) error {
	t := newTable("id", in.ID)
	function := in.App + "/" + in.Function
	if in.Version > 0 {
		function = fmt.Sprintf("%s:%d", function, in.Version)
	}
	t.row("function", function)
	t.row("status", statusOf(in))
	for _, row := range [][2]string{
		{"progress", string(in.Progress)}, {"replaced by", in.ReplacedBy}, {"group", in.Group}, {"priority", in.Priority}, {"order key", in.OrderKey},
	} {
		if row[1] != "" {
			t.row(row[0], row[1])
		}
	}
	if in.ExitCode != nil {
		t.row("exit code", fmt.Sprint(*in.ExitCode))
	}
	t.row("attempts", fmt.Sprint(in.Attempts))
	if in.LostNodes > 0 {
		t.row("lost nodes", fmt.Sprint(in.LostNodes))
	}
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
		t.row("response", fmt.Sprintf("%s of %s", size(in.Bytes), cell(in.ContentType)))
	}
	return t.write(g.env.Stdout)
}

func (g invocationCommands) statsCommand() *cobra.Command {
	var query wire.HistoryQuery
	cmd := &cobra.Command{
		Use: "stats [[APP/]NAME]", Short: "Show calls, errors and latency over time",
		Long: `Show the traffic of one function per version and minute, or the totals of all versions in
the app. It covers the last hour by default, and at most the last day.`,
		Example: "  covey invocation stats\n  covey invocation stats shop/checkout --since 6h --step 15m",
		Args:    between(0, 1, "NAME"), ValidArgsFunction: g.functionNames(), SuggestFor: []string{"history"},
		RunE: g.withName(func(cmd *cobra.Command, c *client.Client, app, name string, _ []string) error {
			query.App = app
			query.Function = name
			if name != "" {
				query.Step = max(query.Step, time.Minute)
			}
			h, err := g.history(cmd.Context(), c, query)
			if err != nil {
				return err
			}
			if h.Truncated {
				return usagef("there are too many rows, so the numbers would be incomplete; use a longer --step or a later --since")
			}
			t := newTable("FROM", "FUNCTION", "CALLS", "ERRORS", "COLD", "P50", "P99")
			for _, r := range h.Rows {
				t.row(r.Start, fmt.Sprintf("%s:%d", r.Function, r.Version), r.Calls, r.Errors, r.Cold, estimate(r.P50), estimate(r.P99))
			}
			return g.printTable(t, h.Rows)
		}),
	}
	sinceFlag(cmd, &query.Since)
	durationFlag(cmd.Flags(), &query.Step, "step", 0, "length of a row, in whole minutes (default 1m for one function)")
	return cmd
}

// estimate rounds a duration to two digits.
func estimate(took wire.Duration) string {
	d := time.Duration(took)
	unit := time.Microsecond
	for d >= 100*unit {
		unit *= 10
	}
	return d.Round(unit).String()
}

func (s *session) history(ctx context.Context, c *client.Client, query wire.HistoryQuery) (*wire.History, error) {
	h, err := c.History(ctx, query)
	if err != nil {
		return nil, fmt.Errorf("read the history: %w", err)
	}
	s.warnOfMissing(h.Missing)
	return h, nil
}

func (s *session) warnOfMissing(nodes []string) {
	if len(nodes) > 0 {
		s.say("warning: no response from %s, so the calls that entered there are missing", strings.Join(nodes, ", "))
	}
}

// listGroups prints the failed calls, the slow ones, or both.
func (s *session) listGroups(ctx context.Context, c *client.Client, query wire.HistoryQuery, failed, slow bool, limit int) error {
	h, err := s.history(ctx, c, query)
	if err != nil {
		return err
	}
	groups := slices.DeleteFunc(h.Groups, func(g wire.CallGroup) bool {
		if g.Failed {
			return !failed
		}
		return !slow
	})
	if len(groups) > limit {
		s.say("more groups exist; use --limit to see them")
		groups = groups[:limit]
	}
	t := newTable("FUNCTION", "CALLS", "LATEST", "REQUEST ID", "TOOK", "ERROR")
	for _, g := range groups {
		line, _, _ := strings.Cut(g.Error, "\n")
		t.row(fmt.Sprintf("%s/%s:%d", g.App, cmp.Or(g.Task, g.Function), g.Version), g.Calls, g.Last, g.RequestID, estimate(g.Took), fmt.Sprintf("%.160s", line))
	}
	return s.printTable(t, groups)
}
