package cli

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// logsCommand is `covey logs`.
func logsCommand(sess *session) *cobra.Command {
	var query wire.LogQuery
	cmd := &cobra.Command{
		Use:   "logs [[APP/]NAME]",
		Short: "Show function logs",
		Long: `Show the logs of one function, or of all functions in the app, oldest first. Logs remain
available after an instance stops. If a node has deleted lines that the query would cover, a warning
says where its log begins. Logs leave the cluster with their node, except for the last lines of events
and asynchronous calls that have failed. With -o json, each line is a JSON object.`,
		Example: `  covey logs hello
  covey logs hello --follow
  covey logs --level error --contains timeout
  covey logs --request-id 01JD3Y3K9V6T5R0ZC8M2B1X4QF
  covey logs hello --since 10m --tail 100
  covey logs --level error --since 2026-12-22 --until 2026-12-23`,
		Args: between(0, 1, "NAME"), ValidArgsFunction: sess.functionNames(),
		RunE: sess.withName(func(cmd *cobra.Command, c *client.Client, app, name string, _ []string) error {
			query.App = app
			query.Function = name
			if !query.Until.IsZero() && query.Until.Before(query.Since) {
				return usagef("--until is before --since; swap them")
			}
			return showLogs(cmd.Context(), sess, c, query)
		}),
	}
	f := cmd.Flags()
	followFlag(cmd, &query.Follow)
	f.StringVar(&query.RequestID, "request-id", "", "show only the lines of this call")
	f.StringVar(&query.Level, "level", "", "lowest level to show: debug, info, warn or error; a line without a level counts as info")
	f.StringVar(&query.Text, "contains", "", "text that a line must contain, in any case")
	f.IntVarP(&query.Tail, "tail", "n", 0, "show only this many of the latest lines (default all)")
	sinceFlag(cmd, &query.Since)
	untilFlag(cmd, &query.Until)
	cmd.MarkFlagsMutuallyExclusive("follow", "until")
	return cmd
}

// showLogs prints the lines that match a query.
func showLogs(ctx context.Context, sess *session, c *client.Client, query wire.LogQuery) error {
	out := bufio.NewWriterSize(sess.env.Stdout, 64<<10)
	decode := func(text []byte, line any) error { return jsonv2.Unmarshal(text, line) }
	for line, err := range c.LogsWith(ctx, query, decode) {
		if err != nil {
			return errors.Join(fmt.Errorf("read logs: %w", err), out.Flush())
		}
		if err = writeLine(out, line, sess.json()); err == nil && query.Follow {
			err = out.Flush()
		}
		if err != nil {
			return err
		}
	}
	return errors.Join(out.Flush(), ctx.Err())
}

// writeLine writes one log line, with the message last.
func writeLine(out io.Writer, line wire.LogLine, asJSON bool) error {
	if asJSON {
		return json.NewEncoder(out).Encode(line)
	}
	level := cmp.Or(line.Level, line.Stream)
	id := cmp.Or(line.RequestID, "-")
	text := strings.ReplaceAll(line.Text, "\n", "\n  ") // indent multi-line messages such as tracebacks
	_, err := io.WriteString(out, line.Time.Local().Format("2006-01-02T15:04:05.000")+" "+
		line.App+"/"+line.Function+":"+strconv.FormatUint(line.Version, 10)+" "+id+" "+level+" "+text+"\n")
	return err
}

// usageCommand is `covey app usage`.
func usageCommand(sess *session) *cobra.Command {
	var query wire.UsageQuery
	var all, hourly bool
	var perGBSecond, perMillion float64
	cmd := &cobra.Command{
		Use:   "usage",
		Short: "Show resource usage and estimated cost",
		Long: `Show the resources that each function has used, including the current hour. If you
supply prices, Covey also estimates the cost. It warns about nodes that do not respond.`,
		Example: `  covey app usage --since 24h
  covey app usage --all -o json
  covey app usage --price-gb-second 0.0000166667 --price-million 0.20`,
		Args: none,
		RunE: sess.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			query.App = sess.appOrAll(all)
			report, err := c.Usage(cmd.Context(), query)
			if err != nil {
				return fmt.Errorf("read usage: %w", err)
			}
			if sess.json() {
				return sess.printJSON(report)
			}
			for _, node := range report.Missing {
				sess.say("node %s did not respond, so its latest usage is missing", node)
			}
			return showUsage(sess, report.Rows, hourly, perGBSecond, perMillion)
		}),
	}
	f := cmd.Flags()
	f.StringVar(&query.Function, "function", "", "include only this function")
	sinceFlag(cmd, &query.Since)
	untilFlag(cmd, &query.Until)
	allAppsFlag(cmd, &all)
	f.BoolVar(&hourly, "hourly", false, "show one row per hour")
	f.Float64Var(&perGBSecond, "price-gb-second", 0, "price per GiB-second of memory")
	f.Float64Var(&perMillion, "price-million", 0, "price per million calls")
	return cmd
}

// showUsage prints usage totals per function, or per hour if hourly is set.
func showUsage(sess *session, rows []wire.UsageRow, hourly bool, perGBSecond, perMillion float64) error {
	if !hourly {
		rows = sumByFunction(rows)
	}
	t := newTable("FUNCTION", "HOUR", "CALLS", "ERRORS", "COLD", "BILLED", "CPU", "GB-S", "IN", "OUT", "NET-IN", "NET-OUT", "COST")
	for _, r := range rows {
		gbSeconds := float64(r.MemoryMiBMS) / 1024 / 1000
		cost := "-"
		if perGBSecond > 0 || perMillion > 0 {
			cost = fmt.Sprintf("%.6f", gbSeconds*perGBSecond+float64(r.Invocations)*perMillion/1e6)
		}
		t.row(r.App+"/"+r.Function, toMinute(r.Hour), r.Invocations, r.Errors, r.ColdStarts, time.Duration(r.BilledMS)*time.Millisecond,
			time.Duration(r.CPUMS)*time.Millisecond, fmt.Sprintf("%.3f", gbSeconds), size(r.BytesIn), size(r.BytesOut),
			size(r.NetworkBytesIn), size(r.NetworkBytesOut), cost)
	}
	if !hourly {
		for i, row := range t.rows {
			t.rows[i] = slices.Delete(row, 1, 2)
		}
	}
	return t.write(sess.env.Stdout)
}

// sumByFunction merges each function's hourly rows, in order of first appearance.
func sumByFunction(rows []wire.UsageRow) []wire.UsageRow {
	var sums []wire.UsageRow
	at := map[[2]string]int{}
	for _, r := range rows {
		key := [2]string{r.App, r.Function}
		i, ok := at[key]
		if !ok {
			at[key] = len(sums)
			sums = append(sums, r)
			continue
		}
		s := &sums[i]
		s.Invocations += r.Invocations
		s.Errors += r.Errors
		s.ColdStarts += r.ColdStarts
		s.BilledMS += r.BilledMS
		s.InitMS += r.InitMS
		s.CPUMS += r.CPUMS
		s.MemoryMiBMS += r.MemoryMiBMS
		s.BytesIn += r.BytesIn
		s.BytesOut += r.BytesOut
		s.NetworkBytesIn += r.NetworkBytesIn
		s.NetworkBytesOut += r.NetworkBytesOut
	}
	return sums
}
