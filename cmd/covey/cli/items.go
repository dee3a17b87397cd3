package cli

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// itemCommands manage tables and their items.
type itemCommands struct{ *session }

func (g itemCommands) command() *cobra.Command {
	tables := sourceCommands{g.session, []string{"table"}}
	list := tables.listEntriesCommand("items", g.list)
	list.Example += "\n  covey table list users\n  covey table list users:eu/ -o json"
	list.SuggestFor = []string{"item", "scan"}
	var w client.ItemWrite
	remove := tables.deleteEntriesCommand("items", func(cmd *cobra.Command, c *client.Client, e entry) error {
		return c.DeleteItem(cmd.Context(), e.app, e.source, e.key, w)
	})
	remove.Example += "\n  covey table delete users:ann"
	writeFlags(remove, &w)
	cmd := group("table", "Manage tables of key-value items", tables.createCommand(), tables.showCommand(), list, remove, g.getCommand(), g.putCommand())
	cmd.Long = cmd.Short + `. To watch their changes, use "covey stream read table/NAME --follow".`
	return cmd
}

func (g itemCommands) list(cmd *cobra.Command, c *client.Client, e entry) error {
	all, t := []wire.Item{}, newTable("KEY", "REVISION", "MODIFIED", "VALUE")
	for after, more := "", true; more; {
		page, err := c.Items(cmd.Context(), e.app, e.source, e.key, after, 1000)
		if err != nil {
			return err
		}
		for _, item := range page.Items {
			after = item.Key
			t.row(item.Key, item.Revision, item.Modified, shortValue(&item))
		}
		all, more = append(all, page.Items...), page.More
	}
	return g.printTable(t, all)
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
		Use: "get [APP/]NAME:KEY", Short: "Write an item's value to standard output",
		Example: "  covey table get users:ann",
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

func (g itemCommands) putCommand() *cobra.Command {
	var w client.ItemWrite
	cmd := &cobra.Command{
		Use: "put [APP/]NAME:KEY [VALUE]", Short: "Write an item; VALUE defaults to standard input",
		Example: "  covey table put users:ann '{\"age\":7}'\n  covey table put locks:job me --if-absent --ttl 30s",
		Args:    between(1, 2, "NAME:KEY and an optional VALUE"), ValidArgsFunction: g.sourceNames("table"),
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			e, err := g.parseKey(args[0])
			if err != nil {
				return err
			}
			var value []byte
			if len(args) > 1 {
				value = []byte(args[1])
			} else if value, err = io.ReadAll(g.env.Stdin); err != nil {
				return fmt.Errorf("read the value: %w", err)
			}
			revision, err := c.PutItem(cmd.Context(), e.app, e.source, e.key, value, w)
			if err != nil {
				return fmt.Errorf("put %s: %w", args[0], err)
			}
			return g.printLine(wire.Revision{Revision: revision}, "revision %d", revision)
		}),
	}
	writeFlags(cmd, &w)
	cmd.Flags().BoolVar(&w.New, "if-absent", false, "fail if the item already exists")
	cmd.Flags().Var((*ageValue)(&w.TTL), "ttl", "time until it expires (default the table's setting)")
	return cmd
}
