package cli

import (
	"cmp"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// itemCommands read and write the items of a table.
type itemCommands struct{ *session }

func (g itemCommands) command() *cobra.Command {
	return group("item", "Manage the items in a table", g.listCommand(), g.getCommand(), g.putCommand(), g.deleteCommand())
}

// itemCommand returns a command whose first argument is [APP/]TABLE.
func (g itemCommands) itemCommand(use, short, example string, args cobra.PositionalArgs, do func(cmd *cobra.Command, c *client.Client, app, table string, args []string) error) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Example: example, Args: args, ValidArgsFunction: g.sourceNames("table"),
		RunE: g.withName(func(cmd *cobra.Command, c *client.Client, app, name string, args []string) error {
			return do(cmd, c, app, name, args[1:])
		}),
	}
}

// listCommand is `covey item list`.
func (g itemCommands) listCommand() *cobra.Command {
	return g.itemCommand("list [APP/]TABLE [PREFIX]", "List the items in a table", "  covey item list users\n  covey item list users eu/ -o json",
		between(1, 2, "TABLE and an optional PREFIX"), func(cmd *cobra.Command, c *client.Client, app, name string, args []string) error {
			prefix := ""
			if len(args) > 0 {
				prefix = args[0]
			}
			all, t := []wire.Item{}, newTable("KEY", "REVISION", "MODIFIED", "VALUE")
			for after, more := "", true; more; {
				page, err := c.Items(cmd.Context(), app, name, prefix, after, 1000)
				if err != nil {
					return fmt.Errorf("list items of %s: %w", name, err)
				}
				for i := range page.Items {
					item := &page.Items[i]
					after = item.Key
					t.row(item.Key, item.Revision, item.Modified, shortValue(item))
				}
				all, more = append(all, page.Items...), page.More
			}
			return g.printTable(t, all)
		})
}

// shortValue returns an item's value, or its size if it is long or binary.
func shortValue(item *wire.Item) string {
	const maxLen = 60
	if item.Bytes != nil || len(item.Text) > maxLen {
		return "(" + size(len(item.Value())) + ")"
	}
	return item.Text
}

// getCommand is `covey item get`.
func (g itemCommands) getCommand() *cobra.Command {
	return g.itemCommand("get [APP/]TABLE KEY", "Write an item's value to standard output", "  covey item get users ann",
		exactly(2, "TABLE and KEY"), func(cmd *cobra.Command, c *client.Client, app, name string, args []string) error {
			value, _, err := c.Item(cmd.Context(), app, name, args[0])
			if err != nil {
				return fmt.Errorf("get %s of %s: %w", args[0], name, err)
			}
			_, err = g.env.Stdout.Write(value)
			return err
		})
}

// writeFlags registers the flag for conditional writes.
func writeFlags(cmd *cobra.Command, w *client.ItemWrite) {
	cmd.Flags().Uint64Var(&w.Revision, "if-revision", 0, "fail unless the item has this revision")
}

// putCommand is `covey item put`.
func (g itemCommands) putCommand() *cobra.Command {
	var w client.ItemWrite
	cmd := g.itemCommand("put [APP/]TABLE KEY [VALUE]", "Write an item; VALUE defaults to standard input",
		"  covey item put users ann '{\"age\":7}'\n  covey item put locks job me --if-absent --ttl 30s",
		between(2, 3, "TABLE, KEY and an optional VALUE"), func(cmd *cobra.Command, c *client.Client, app, name string, args []string) (err error) {
			var value []byte
			if len(args) > 1 {
				value = []byte(args[1])
			} else if value, err = io.ReadAll(g.env.Stdin); err != nil {
				return fmt.Errorf("read the value: %w", err)
			}
			revision, err := c.PutItem(cmd.Context(), app, name, args[0], value, w)
			if err != nil {
				return fmt.Errorf("put %s into %s: %w", args[0], name, err)
			}
			if g.json() {
				return g.printJSON(wire.Revision{Revision: revision})
			}
			_, err = fmt.Fprintf(g.env.Stdout, "revision %d\n", revision)
			return err
		})
	writeFlags(cmd, &w)
	cmd.Flags().BoolVar(&w.New, "if-absent", false, "fail if the item already exists")
	cmd.Flags().Var((*ageValue)(&w.TTL), "ttl", "time until it expires (default the table's setting)")
	return cmd
}

// deleteCommand is `covey item delete`.
func (g itemCommands) deleteCommand() *cobra.Command {
	var w client.ItemWrite
	cmd := g.itemCommand("delete [APP/]TABLE KEY", "Delete an item", "  covey item delete users ann",
		exactly(2, "TABLE and KEY"), func(cmd *cobra.Command, c *client.Client, app, name string, args []string) error {
			if err := c.DeleteItem(cmd.Context(), app, name, args[0], w); err != nil {
				return fmt.Errorf("delete %s from %s: %w", args[0], name, err)
			}
			return nil
		})
	writeFlags(cmd, &w)
	return cmd
}

// watchCommand is `covey table watch`, which prints each change with the old and new
// item.
func (g itemCommands) watchCommand() *cobra.Command {
	var query client.ReadQuery
	cmd := g.itemCommand("watch [APP/]TABLE", "Follow the changes to a table", "  covey table watch users\n  covey table watch users --since 1m -o json",
		exactly(1, "TABLE"), func(cmd *cobra.Command, c *client.Client, app, name string, _ []string) error {
			query.Since = cmp.Or(query.Since, time.Now())
			if query.From > 0 {
				query.Since = time.Time{}
			}
			p := &recordPrinter{printer: &g.printer}
			return p.follow(cmd.Context(), c, origin{app, "table", name}, query)
		})
	cmd.Flags().Uint64Var(&query.From, "position", 0, "position to start reading at (default the next change)")
	sinceFlag(cmd, &query.Since)
	return cmd
}
