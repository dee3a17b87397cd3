package cli

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// itemCommands manage tables and their items.
type itemCommands struct{ *session }

// tableCommand is `covey table`.
func (g itemCommands) tableCommand() *cobra.Command {
	tables := sourceCommands{g.session, []string{"table"}}
	show := tables.showCommand()
	show.Long = "Show a table's settings. For a typed table, also show its size, and whether each index is ready."
	cmd := group("table", "Manage tables, which DynamoDB's clients can use too", g.createCommand(), show,
		tables.containerListCommand("item"), tables.containerDeleteCommand("item"), g.indexCommand(), g.importCommand(), g.exportCommand())
	cmd.Long = cmd.Short + `. For their contents, see "covey item".
To watch their changes, use "covey stream read table/NAME --follow".`
	return cmd
}

// command is `covey item`.
func (g itemCommands) command() *cobra.Command {
	list := &cobra.Command{
		Use: "list [APP/]TABLE[:PREFIX]", Short: "List the items of a table",
		Long: `List the items of a table. A typed table's items appear as plain JSON, one on each line,
with sets as lists and binary values in base64.`,
		Example: "  covey item list users\n  covey item list users:eu/ -o json",
		Args:    exactly(1, "TABLE or TABLE:PREFIX"), ValidArgsFunction: g.sourceNames("table"),
		RunE: g.eachEntry(g.parseEntry, g.list),
	}
	var w client.ItemWrite
	remove := &cobra.Command{
		Use: "delete [APP/]TABLE:KEY...", Short: "Delete items", Example: "  covey item delete users:ann",
		Args: cobra.MinimumNArgs(1), ValidArgsFunction: g.sourceNames("table"),
		RunE: g.eachEntry(g.parseKey, func(cmd *cobra.Command, c *client.Client, e entry) error {
			return c.DeleteItem(cmd.Context(), e.app, e.source, e.key, w)
		}),
	}
	writeFlags(remove, &w)
	return group("item", "Read and write the items of a table", list, g.getCommand(), g.putCommand(), remove)
}

// tableList is the output of `covey table list`.
func tableList(sources []wire.Source) *table {
	t := newTable("TABLE", "TYPE", "KEY", "TRIGGERS", "UPDATED", "DESCRIPTION")
	for _, s := range sources {
		kind := "plain"
		if len(s.Key) > 0 {
			kind = "typed"
		}
		t.row(s.App+"/"+s.Name, kind, strings.Join(s.Key, ","), strings.Join(s.Triggers, ","), s.Updated, s.Description)
	}
	return t
}

// list prints a table's items. Of a typed table it holds one page at a time, and prints one item on each line.
func (g itemCommands) list(cmd *cobra.Command, c *client.Client, e entry) error {
	all := []wire.Item{}
	t := newTable("KEY", "REVISION", "MODIFIED", "VALUE")
	typed := false
	opening := "["
	out := bufio.NewWriter(g.env.Stdout) // it keeps its first error for Flush
	for page, err := range client.Pages(client.All, func(after string, size int) (*wire.Items, error) {
		return persist(cmd.Context(), func(ctx context.Context) (*wire.Items, error) {
			return c.ItemPage(ctx, e.app, e.source, e.key, after, size)
		})
	}) {
		if err != nil {
			return err
		}
		typed = page.Typed
		for _, item := range page.Items {
			switch {
			case !typed:
				t.row(item.Key, item.Revision, item.Modified, shortValue(&item))
				all = append(all, item)
			case g.json():
				fmt.Fprintf(out, "%s\n  %s", opening, item.Text)
				opening = ","
			default:
				fmt.Fprintln(out, item.Text)
			}
		}
		if err := out.Flush(); err != nil {
			return err
		}
	}
	if !typed {
		return g.printTable(t, all)
	}
	if g.json() {
		fmt.Fprint(out, strings.TrimPrefix(opening, ","), "\n]\n")
	}
	return out.Flush()
}

// shortValue returns an item's value, or its size if it is long or binary.
func shortValue(item *wire.Item) string {
	const maxLen = 60
	if item.Bytes != nil || len(item.Text) > maxLen {
		return "(" + size(len(item.Value())) + ")"
	}
	return item.Text
}

func (g itemCommands) getCommand() *cobra.Command {
	return &cobra.Command{
		Use: "get [APP/]TABLE:KEY", Short: "Write an item's value to standard output",
		Long: `Write an item's value to standard output. A typed table's item appears as plain JSON. Its KEY is a
JSON object, or the bare value if the table has no sort key. Write a binary value in base64.`,
		Example: "  covey item get users:ann\n  covey item get 'orders:{\"buyer\":\"ann\",\"placed\":3}'",
		Args:    exactly(1, "NAME:KEY"), ValidArgsFunction: g.sourceNames("table"),
		RunE: g.eachEntry(g.parseKey, func(cmd *cobra.Command, c *client.Client, e entry) error {
			value, _, err := c.Item(cmd.Context(), e.app, e.source, e.key)
			if err != nil {
				return err
			}
			_, err = g.env.Stdout.Write(value)
			return err
		}),
	}
}

// writeFlags registers the flag for conditional writes.
func writeFlags(cmd *cobra.Command, w *client.ItemWrite) {
	cmd.Flags().Uint64Var(&w.Revision, "if-revision", 0, "fail unless the item has this revision")
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error {
		if cmd.Flags().Changed("if-revision") && w.Revision == 0 {
			return usagef("--if-revision must be at least 1")
		}
		return nil
	}
}

const maxItemValue = events.MaxInlineBody

func (g itemCommands) putCommand() *cobra.Command {
	var w client.ItemWrite
	cmd := &cobra.Command{
		Use: "put [APP/]TABLE:KEY [VALUE]", Short: "Write an item; VALUE defaults to standard input",
		Example: "  covey item put users:ann '{\"age\":7}'\n  covey item put locks:job me --if-absent --ttl 30s",
		Args:    between(1, 2, "NAME:KEY and an optional VALUE"), ValidArgsFunction: g.sourceNames("table"),
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			e, err := g.parseKey(args[0])
			if err != nil {
				return err
			}
			var value bytes.Buffer
			if len(args) > 1 {
				value.WriteString(args[1])
			} else if _, err := value.ReadFrom(io.LimitReader(g.env.Stdin, maxItemValue+1)); err != nil {
				return fmt.Errorf("read the value: %w", err)
			} else if value.Len() > maxItemValue {
				return usagef("the value is larger than the %s that an item may have; put the data in a bucket", size(maxItemValue))
			}
			revision, err := c.PutItem(cmd.Context(), e.app, e.source, e.key, value.Bytes(), w)
			if err != nil {
				return fmt.Errorf("put %s: %w", args[0], err)
			}
			return g.printLine(wire.Revision{Revision: revision}, "revision %d", revision)
		}),
	}
	writeFlags(cmd, &w)
	cmd.Flags().BoolVar(&w.New, "if-absent", false, "fail if the item already exists")
	cmd.Flags().Var((*durationValue)(&w.TTL), "ttl", "time until it expires (default the table's setting)")
	return cmd
}
