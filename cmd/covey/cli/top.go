package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// topCommand is `covey top`.
func topCommand(sess *session) *cobra.Command {
	names := topSorts()
	var once bool
	interval := time.Second
	order := topOrder{}
	cmd := &cobra.Command{
		Use:   "top",
		Short: "Show live load and latency for nodes and functions",
		Long: `Show live activity across the cluster. Nodes that do not respond are marked.

For nodes, CPU covers the whole machine, and MEMORY compares what the instances
use with its --node-memory. For functions, the rates, COLD (calls that waited for a
cold start), P50 and P99 cover the calls that finished in the last interval. Percentiles
are accurate to about 6%. WARM shows ready+starting instances and the number of nodes.

It prints a report for each interval, until you interrupt it. With -o json, each is one line.
For a view that stays in place, use watch, or the console.`,
		Example: `  covey top
  covey top --sort p99 --interval 5s
  covey top --once --interval 10s
  watch covey top --once
  covey top -o json | jq .calls_per_second`,
		Args: none,
		RunE: sess.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			if interval < 100*time.Millisecond || interval > time.Minute {
				return usagef("--interval must be between 100ms and 1m")
			}
			if !slices.Contains(names, order.by) {
				return usagef("--sort %q must be one of %s", order.by, strings.Join(names, ", "))
			}
			query := wire.TopQuery{Interval: interval}
			if once {
				query.Count = 1
			}
			return printTop(cmd.Context(), sess, c, query, order)
		}),
	}
	f := cmd.Flags()
	durationFlag(f, &interval, "interval", interval, "time between reports")
	f.StringVar(&order.by, "sort", "calls", "column to sort by: "+strings.Join(names, ", "))
	f.BoolVar(&order.reverse, "reverse", false, "reverse the sort order")
	f.BoolVar(&once, "once", false, "print one result and exit")
	completeFlag(cmd, "sort", names...)
	return cmd
}

// printTop prints one report after another.
func printTop(ctx context.Context, sess *session, c *client.Client, query wire.TopQuery, order topOrder) error {
	first := true
	for top, err := range c.Top(ctx, query) {
		if err != nil {
			return fmt.Errorf("watch cluster: %w", err)
		}
		if sess.json() {
			if err := json.NewEncoder(sess.env.Stdout).Encode(top); err != nil {
				return err
			}
			continue
		}
		text := strings.Join(topLines(&top, order), "\n") + "\n"
		if !first {
			text = "\n" + text
		}
		first = false
		if _, err := fmt.Fprint(sess.env.Stdout, text); err != nil {
			return err
		}
	}
	if ctx.Err() == nil && (first || query.Count == 0) && !sess.json() {
		return fmt.Errorf("the node closed the stream and may be shutting down: %w", client.ErrUnavailable)
	}
	return ctx.Err()
}
