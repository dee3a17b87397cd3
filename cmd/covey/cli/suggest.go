package cli

import (
	"errors"
	"fmt"
	"slices"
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
	case "disable":
		return "pause"
	case "enable":
		return "resume"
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
	for _, word := range []string{args[0], standardVerb(args[0])} {
		if found := commandsNamed(cmd, word); len(found) > 0 {
			return usagef("%s, did you mean %s?", message, strings.Join(found, " or "))
		}
	}
	var names []string
	for _, sub := range cmd.Commands() {
		if !sub.Hidden {
			names = append(names, sub.Name())
		}
	}
	return usagef("%s%s", message, setting.Suggest(args[0], names))
}

// commandsNamed returns the quoted paths of the commands below parent that a word may stand for.
func commandsNamed(parent *cobra.Command, word string) (found []string) {
	singular := strings.TrimSuffix(word, "s")
	walk(parent, func(cmd *cobra.Command) {
		named := cmd.Name() == word || cmd.Name() == word+"s"
		covers := slices.Contains(cmd.SuggestFor, word) || slices.Contains(cmd.SuggestFor, singular)
		lists := cmd.Name() == "list" && cmd.Parent().Name() == singular
		if named || covers || lists {
			found = append(found, strconv.Quote(cmd.CommandPath()))
		}
	})
	// A bare verb, such as ls, is about functions.
	if about := strconv.Quote("covey function " + word); slices.Contains(found, about) {
		return []string{about}
	}
	return found
}

// flagError adds a suggestion to an error about an unknown flag.
func flagError(cmd *cobra.Command, err error) error {
	if args := cmd.Flags().Args(); cmd.HasSubCommands() && len(args) > 0 {
		return unknownCommand(cmd, args) // The flag belongs to the command that was meant.
	}
	if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok && invalid.GetFlag().Name == "set" {
		return usagef("--set: %w", invalid.Unwrap()) // without the value, which may be a secret
	}
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return &usageError{err}
	}
	name := unknown.GetSpecifiedName()
	var all, similar []string
	if set := cmd.Flags().Lookup("set"); set != nil {
		for _, s := range set.Value.(*setFlag).settings {
			if s.Flag() == name {
				return usagef("%w, did you mean %q?", err, "--set "+setSyntax(s))
			}
		}
	}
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
