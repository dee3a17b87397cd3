package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// historyCommand is `covey history`.
func historyCommand(sess *session) *cobra.Command {
	var query wire.HistoryQuery
	cmd := &cobra.Command{
		Use: "history [[APP/]NAME]", Short: "Show calls, errors and latency over time",
		Long: `Show the traffic of one function per version and minute, or the totals of all versions in
the app. It covers the last hour by default, and at most the last day.`,
		Example: "  covey history\n  covey history shop/checkout --since 6h --step 15m",
		Args:    between(0, 1, "NAME"),
		RunE: sess.with(func(cmd *cobra.Command, c *client.Client, args []string) (err error) {
			if query.App = sess.appName; len(args) == 1 {
				if query.App, query.Function, err = sess.parseName(args[0]); err != nil {
					return err
				}
				query.Step = max(query.Step, time.Minute)
			}
			h, err := sess.history(cmd.Context(), c, query)
			if err != nil {
				return err
			}
			if h.Truncated {
				sess.say("warning: some rows are missing; use a longer --step or a later --since")
			}
			t := newTable("FROM", "FUNCTION", "CALLS", "ERRORS", "COLD", "P50", "P99")
			for _, r := range h.Rows {
				t.row(r.Start, fmt.Sprintf("%s/%s:%d", r.App, r.Function, r.Version), r.Calls, r.Errors, r.Cold, estimate(r.P50), estimate(r.P99))
			}
			return sess.printTable(t, h.Rows)
		}),
	}
	sinceFlag(cmd, &query.Since)
	cmd.Flags().DurationVar(&query.Step, "step", 0, "length of a row, in whole minutes (default 1m for one function)")
	return cmd
}

// requestsCommand is `covey requests`.
func requestsCommand(sess *session) *cobra.Command {
	var query wire.RequestQuery
	cmd := &cobra.Command{
		Use: "requests [[APP/]NAME]", Short: "List recent HTTP requests by status and path",
		Long: `List the HTTP requests of a function or the app, the newest first. Each node remembers its
last 4,096 calls. For the failures of a whole day, see covey invocation list --failed.`,
		Example: "  covey requests\n  covey requests shop/site --status 5xx --path /api/",
		Args:    between(0, 1, "NAME"),
		RunE: sess.with(func(cmd *cobra.Command, c *client.Client, args []string) (err error) {
			if query.App = sess.appName; len(args) == 1 {
				if query.App, query.Function, err = sess.parseName(args[0]); err != nil {
					return err
				}
			}
			found, err := c.Requests(cmd.Context(), query)
			if err != nil {
				return fmt.Errorf("list requests: %w", err)
			}
			if len(found.Missing) > 0 {
				sess.say("warning: no response from %s, so the requests that entered there are missing", strings.Join(found.Missing, ", "))
			}
			t := newTable("TIME", "FUNCTION", "STATUS", "TOOK", "REQUEST ID", "REQUEST")
			for _, r := range found.Items {
				t.row(r.Start, fmt.Sprintf("%s/%s:%d", r.App, r.Function, r.Version), r.Status, estimate(r.Took), r.RequestID, r.Method+" "+r.Path)
			}
			return sess.printTable(t, found.Items)
		}),
	}
	sinceFlag(cmd, &query.Since)
	limitFlag(cmd, &query.Limit, 100)
	cmd.Flags().StringVar(&query.Status, "status", "", "select only those with this status (such as 404, or a class such as 5xx)")
	cmd.Flags().StringVar(&query.Path, "path", "", "the start of the path, as the function sees it")
	return cmd
}

// estimate rounds a duration to two digits.
func estimate(took wire.Duration) string {
	d, unit := time.Duration(took), time.Microsecond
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
	if len(h.Missing) > 0 {
		s.say("warning: no response from %s, so the calls that entered there are missing", strings.Join(h.Missing, ", "))
	}
	return h, nil
}

// listGroups prints the failed calls, the slow ones, or both.
func (s *session) listGroups(ctx context.Context, c *client.Client, query wire.HistoryQuery, failed, slow bool, limit int) error {
	h, err := s.history(ctx, c, query)
	if err != nil {
		return err
	}
	groups := slices.DeleteFunc(h.Groups, func(g wire.CallGroup) bool { return g.Failed && !failed || !g.Failed && !slow })
	if limit > 0 && len(groups) > limit {
		s.say("more groups exist; use --limit to see them")
		groups = groups[:limit]
	}
	t := newTable("FUNCTION", "CALLS", "LATEST", "REQUEST ID", "TOOK", "ERROR")
	for _, g := range groups {
		line, _, _ := strings.Cut(g.Error, "\n")
		t.row(fmt.Sprintf("%s/%s:%d", g.App, g.Function, g.Version), g.Calls, g.Last, g.RequestID, estimate(g.Took), fmt.Sprintf("%.160s", line))
	}
	return s.printTable(t, groups)
}
