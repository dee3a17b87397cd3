package cli

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// aliasCommands manage the aliases of a function.
type aliasCommands struct{ *session }

func (g aliasCommands) command() *cobra.Command {
	cmd := group("alias", "Name versions of a function, and split traffic between two", g.setCommand(), &cobra.Command{
		Use: "list [APP/]FUNCTION", Short: "List a function's aliases",
		Example: "  covey alias list hello",
		Args:    exactly(1, "FUNCTION"), RunE: g.withName(g.listAliases),
	}, &cobra.Command{
		Use: "delete [APP/]FUNCTION ALIAS", Short: "Delete an alias, and keep its version",
		Example: "  covey alias delete hello canary",
		Args:    exactly(2, "FUNCTION and ALIAS"), RunE: g.withName(g.deleteAlias),
	})
	for _, sub := range cmd.Commands() {
		sub.ValidArgsFunction = g.functionNames()
	}
	return cmd
}

func (g aliasCommands) setCommand() *cobra.Command {
	var split string
	cmd := &cobra.Command{
		Use: "set [APP/]FUNCTION ALIAS VERSION", Short: "Create an alias, or point it to another version",
		Example: `  covey alias set hello canary 4
  covey alias set hello live 3 --split 4=0.1  # send 10% of calls to version 4`,
		Args: exactly(3, "FUNCTION, ALIAS and VERSION"),
		RunE: g.withName(func(cmd *cobra.Command, c *client.Client, app, name string, args []string) error {
			change, err := aliasChange(args[2], split)
			if err != nil {
				return err
			}
			alias, err := c.PutAlias(cmd.Context(), app, name, args[1], change, 0)
			if err != nil {
				return fmt.Errorf("move alias %s: %w", args[1], err)
			}
			return g.showAlias(app, name, alias)
		}),
	}
	yesFlag(cmd)
	cmd.Flags().StringVar(&split, "split", "", "send a fraction of the calls to a second version (`VERSION=WEIGHT`, between 0 and 1)")
	return cmd
}

func (g aliasCommands) deleteAlias(cmd *cobra.Command, c *client.Client, app, name string, args []string) error {
	if err := c.DeleteAlias(cmd.Context(), app, name, args[1]); err != nil {
		return fmt.Errorf("delete alias %s: %w", args[1], err)
	}
	g.say("deleted alias %s of %s/%s", args[1], app, name)
	return nil
}

// aliasChange reads VERSION and the --split flag.
func aliasChange(version, split string) (wire.AliasChange, error) {
	var change wire.AliasChange
	var err error
	if version != "$LATEST" {
		if change.Version, err = strconv.ParseUint(version, 10, 64); err != nil || change.Version == 0 {
			return change, usagef("%q must be a version number or $LATEST", version)
		}
	}
	if split == "" {
		return change, nil
	}
	other, weight, _ := strings.Cut(split, "=")
	var bad error
	change.Other, err = strconv.ParseUint(other, 10, 64)
	change.OtherWeight, bad = strconv.ParseFloat(weight, 64)
	if errors.Join(err, bad) != nil || change.OtherWeight <= 0 || change.OtherWeight >= 1 {
		return change, usagef("--split %q must be VERSION=WEIGHT, with a weight between 0 and 1", split)
	}
	return change, nil
}

// listAliases prints the aliases of a function.
func (g aliasCommands) listAliases(cmd *cobra.Command, c *client.Client, app, name string, _ []string) error {
	aliases, err := c.Aliases(cmd.Context(), app, name)
	if err != nil {
		return fmt.Errorf("list aliases of %s/%s: %w", app, name, err)
	}
	t := newTable("ALIAS", "VERSION", "REVISION", "UPDATED")
	for _, alias := range aliases {
		t.row(alias.Name, aliasTarget(alias), alias.Revision, alias.Updated)
	}
	return g.printTable(t, aliases)
}

// showAlias prints an alias's current target.
func (g aliasCommands) showAlias(app, name string, alias *wire.Alias) error {
	return g.printLine(alias, "%s/%s:%s -> %s", app, name, alias.Name, aliasTarget(*alias))
}

// aliasTarget formats an alias's versions and weight.
func aliasTarget(al wire.Alias) string {
	if al.Other == 0 {
		return strconv.FormatUint(al.Version, 10)
	}
	return fmt.Sprintf("%d, %d with weight %g", al.Version, al.Other, al.OtherWeight)
}
