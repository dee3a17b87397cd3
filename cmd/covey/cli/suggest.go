package cli

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/covey-dev/covey/internal/setting"
)

// standardVerb maps verbs that other tools use to the one that Covey uses. Covey does not
// accept them as aliases, so that scripts and documentation all use the same words.
func standardVerb(word string) string {
	switch word {
	case "ls":
		return "list"
	case "describe", "inspect", "info":
		return "show"
	case "add", "make", "set", "update":
		return "create"
	case "rm", "remove", "del", "destroy", "discard", "revoke", "unset":
		return "delete"
	case "cp":
		return "copy"
	case "cat":
		return "get"
	}
	return word
}

// unknownCommand rejects an argument that is not a subcommand, and suggests what the user
// may have meant.
func unknownCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	message := fmt.Sprintf("unknown command %q for %q", args[0], cmd.CommandPath())
	// A verb may belong to the things that cmd contains, as in `covey bucket cp`.
	parents := []*cobra.Command{cmd}
	if related := subcommand(cmd.Root(), map[string]string{"covey": "function", "bucket": "object", "table": "item"}[cmd.Name()]); related != nil {
		parents = append(parents, related)
	}
	var found []string
	for _, parent := range parents {
		sub := subcommand(parent, standardVerb(args[0]))
		if noun := strings.TrimSuffix(args[0], "s"); sub == nil && noun == parent.Name() {
			sub = subcommand(parent, "list")
		} else if sub == nil {
			sub = subcommand(subcommand(parent, noun), "list")
		}
		if sub != nil {
			found = append(found, strconv.Quote(sub.CommandPath()))
		}
	}
	if len(found) > 0 {
		return usagef("%s, did you mean %s?", message, strings.Join(found, " or "))
	}
	for _, sub := range cmd.Commands() {
		if !sub.Hidden {
			found = append(found, sub.Name())
		}
	}
	return usagef("%s%s", message, setting.Suggest(args[0], found))
}

// subcommand returns nil if parent is nil or has no such command.
func subcommand(parent *cobra.Command, name string) *cobra.Command {
	if parent == nil {
		return nil
	}
	for _, sub := range parent.Commands() {
		if sub.Name() == name {
			return sub
		}
	}
	return nil
}

// flagError adds a suggestion to an error about an unknown flag.
func flagError(cmd *cobra.Command, err error) error {
	if args := cmd.Flags().Args(); isGroup(cmd) && len(args) > 0 {
		return unknownCommand(cmd, args) // The flag belongs to the command that was meant.
	}
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return &usageError{err}
	}
	name := unknown.GetSpecifiedName()
	var all, similar []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		all = append(all, "--"+f.Name)
		if strings.HasPrefix(f.Name, name) || strings.Contains(f.Name, "-"+name) && len(name) > 1 {
			similar = append(similar, strconv.Quote("--"+f.Name))
		}
	})
	if len(similar) > 0 {
		return usagef("%w, did you mean %s?", err, strings.Join(similar, " or "))
	}
	return usagef("%w%s", err, setting.Suggest(name, all))
}
