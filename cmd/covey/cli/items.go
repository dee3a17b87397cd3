package cli

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// itemCommand is a command on one item of a table, named by [APP/]TABLE and KEY.
func (a *app) itemCommand(use, short, example string, args cobra.PositionalArgs, do func(cmd *cobra.Command, c *client.Client, app, table string, args []string) error) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Example: example, Args: args, ValidArgsFunction: a.sourceNames("table"),
		RunE: a.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			app, table, err := a.function(args[0])
			if err != nil {
				return err
			}
			return do(cmd, c, app, table, args[1:])
		}),
	}
}

// itemsCommand is `covey table items`.
func (a *app) itemsCommand() *cobra.Command {
	return a.itemCommand("items [APP/]TABLE [PREFIX]", "List the items of a table", "  covey table items users\n  covey table items users eu/ -o json",
		cobra.RangeArgs(1, 2), func(cmd *cobra.Command, c *client.Client, app, name string, args []string) error {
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
			if a.json() {
				return a.printJSON(all)
			}
			return t.write(a.env.Stdout)
		})
}

// shortValue is what fits into a line.
func shortValue(item *wire.Item) string {
	const most = 60
	if item.Bytes != nil || len(item.Text) > most {
		return "(" + size(len(item.Value())) + ")"
	}
	return item.Text
}

// getItemCommand is `covey table get`.
func (a *app) getItemCommand() *cobra.Command {
	return a.itemCommand("get [APP/]TABLE KEY", "Write the value of an item to the standard output", "  covey table get users ann",
		exactly(2, "TABLE and KEY"), func(cmd *cobra.Command, c *client.Client, app, name string, args []string) error {
			value, _, err := c.Item(cmd.Context(), app, name, args[0])
			if err != nil {
				return fmt.Errorf("get %s of %s: %w", args[0], name, err)
			}
			_, err = a.env.Stdout.Write(value)
			return err
		})
}

// writeFlags are the conditions of a write.
func writeFlags(cmd *cobra.Command, w *client.ItemWrite) {
	cmd.Flags().Uint64Var(&w.Revision, "if-revision", 0, "only if the item has this revision")
}

// putItemCommand is `covey table put`.
func (a *app) putItemCommand() *cobra.Command {
	var w client.ItemWrite
	cmd := a.itemCommand("put [APP/]TABLE KEY [VALUE]", "Write an item; without a VALUE it is the standard input",
		"  covey table put users ann '{\"age\":7}'\n  covey table put locks job me --new --ttl 30s",
		cobra.RangeArgs(2, 3), func(cmd *cobra.Command, c *client.Client, app, name string, args []string) (err error) {
			var value []byte
			if len(args) > 1 {
				value = []byte(args[1])
			} else if value, err = io.ReadAll(a.env.Stdin); err != nil {
				return fmt.Errorf("read the value: %w", err)
			}
			revision, err := c.PutItem(cmd.Context(), app, name, args[0], value, w)
			if err != nil {
				return fmt.Errorf("put %s into %s: %w", args[0], name, err)
			}
			if a.json() {
				return a.printJSON(wire.Revision{Revision: revision})
			}
			_, err = fmt.Fprintf(a.env.Stdout, "revision %d\n", revision)
			return err
		})
	writeFlags(cmd, &w)
	cmd.Flags().BoolVar(&w.New, "new", false, "only if there is no such item")
	cmd.Flags().DurationVar(&w.TTL, "ttl", 0, "how long it lasts (default what the table says)")
	return cmd
}

// unsetItemCommand is `covey table unset`; delete is for whole tables.
func (a *app) unsetItemCommand() *cobra.Command {
	var w client.ItemWrite
	cmd := a.itemCommand("unset [APP/]TABLE KEY", "Delete an item", "  covey table unset users ann",
		exactly(2, "TABLE and KEY"), func(cmd *cobra.Command, c *client.Client, app, name string, args []string) error {
			if err := c.DeleteItem(cmd.Context(), app, name, args[0], w); err != nil {
				return fmt.Errorf("delete %s from %s: %w", args[0], name, err)
			}
			return nil
		})
	writeFlags(cmd, &w)
	return cmd
}

// watchCommand is `covey table watch`: the changes with the old and the new item.
func (a *app) watchCommand() *cobra.Command {
	var query client.ReadQuery
	var since time.Duration
	cmd := a.itemCommand("watch [APP/]TABLE", "Print changes of a table as they come", "  covey table watch users\n  covey table watch users --since 1m -o json",
		exactly(1, "TABLE"), func(cmd *cobra.Command, c *client.Client, app, name string, _ []string) error {
			query.Since = time.Now().Add(-since)
			if query.From > 0 {
				query.Since = time.Time{}
			}
			p := &recordPrinter{app: a}
			return p.follow(cmd.Context(), c, origin{app, "table", name}, query)
		})
	cmd.Flags().Uint64Var(&query.From, "from", 0, "begin at this position (default with what comes)")
	cmd.Flags().DurationVar(&since, "since", 0, "begin so long ago")
	return cmd
}
