package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/covey-dev/covey/internal/setting"
)

// aliasesOf returns the other names of a command: the verbs of gh, docker and fly, and a noun's plural.
func aliasesOf(cmd *cobra.Command) []string {
	if cmd.Parent() == cmd.Root() && cmd.HasSubCommands() {
		other := map[string]string{"alias": "aliases", "bus": "buses", "permissions": "permission", "advisories": "advisory"}
		return []string{cmp.Or(other[cmd.Name()], cmd.Name()+"s")}
	}
	return strings.Fields(verbs()[cmd.Name()])
}

// verbs returns the aliases of the verbs that several nouns have.
func verbs() map[string]string {
	return map[string]string{
		"list": "ls", "show": "view inspect describe info", "create": "add", "delete": "rm remove destroy",
		"pause": "disable", "resume": "enable", "copy": "cp", "get": "cat",
	}
}

func isVerb(word string) bool {
	for verb, aliases := range verbs() {
		if word == verb || slices.Contains(strings.Fields(aliases), word) {
			return true
		}
	}
	return false
}

// advice says what takes the place of other tools' commands. A key has a command's words after "covey", and may
// list several, separated by commas. The nouns are in the singular.
func advice() map[string]string {
	return map[string]string{
		"ps, container, machine, process":  "`covey function list` lists the functions, and `covey describe NAME` their instances",
		"env, config, variable":            "`covey describe NAME` lists the variables, and `covey function update NAME --env KEY=VALUE` changes one; for passwords, see `covey secret set`",
		"scale, ps scale, resize, update":  "Covey scales by itself; to set limits, run `covey function update NAME` with --min-instances, --max-instances or --memory",
		"tail, log":                        "run `covey logs --follow`",
		"init, launch, create":             "`covey new NAME` starts a project, and `covey deploy` deploys one that exists",
		"app create, function create":      "`covey deploy` creates it",
		"push, up, publish, apply":         "run `covey deploy`",
		"build, pull, image":               "`covey deploy` builds the project or its Dockerfile, and takes an image with --image; `covey function versions NAME` lists the results",
		"stop, kill, suspend, maintenance": "idle instances stop by themselves; `covey trigger pause NAME` keeps new requests and events away",
		"down, destroy":                    "run `covey app delete APP` or `covey function delete NAME`",
		"exec, ssh, shell, attach, ps exec": "an instance has no shell; `covey run` runs the function on this machine, " +
			"and `covey deploy --job` with `covey invoke` runs a command in the cluster",
		"open, url, port, ip, app open":                  "`covey describe NAME` shows a function's addresses, and `covey console` the web console",
		"dashboard":                                      "run `covey console`",
		"whoami, auth whoami, auth status":               "`covey context list` shows where you are logged in",
		"auth, auth login, signin":                       "run `covey login ADDRESS`",
		"auth logout":                                    "run `covey logout`",
		"auth token":                                     "run `covey token print`",
		"cert, certificate, tls":                         "a domain gets its certificate by itself; see `covey domain list`, or `covey domain import` for your own",
		"volume, storage, addon, pg, redis":              "Covey has no volumes or databases of that kind; see `covey bucket`, `covey table`, or `covey secret set` for a server's URL",
		"stats, metric":                                  "run `covey top` or `covey invocation stats`",
		"health, check":                                  "run `covey status` or `covey doctor`",
		"region":                                         "`covey node list` shows the machines",
		"secret unset":                                   "run `covey secret delete NAME`",
		"secret create, secret add, secret import":       "run `covey secret set NAME`, which reads the value from standard input",
		"token revoke":                                   "run `covey token delete ID`",
		"app restart, ps restart":                        "run `covey restart NAME`",
		"release rollback":                               "run `covey rollback`",
		"context switch":                                 "run `covey context use NAME`",
		"queue redrive":                                  "run `covey dlq redrive QUEUE`",
		"table get, table put, table scan":               "see `covey item --help`",
		"bucket copy, bucket cp, bucket get, bucket put": "run `covey object copy FROM TO`",
	}
}

// adviceFor returns the advice for the longest start of a command's words, or "".
func adviceFor(words []string) string {
	for n := min(len(words), 2); n > 0; n-- {
		guess := strings.Join(words[:n], " ")
		singular := strings.Join(append([]string{strings.TrimSuffix(words[0], "s")}, words[1:n]...), " ")
		for commands, text := range advice() {
			if known := strings.Split(commands, ", "); slices.Contains(known, guess) || slices.Contains(known, singular) {
				return text
			}
		}
	}
	return ""
}

// unknownCommand rejects an argument that is not a subcommand, and suggests what the user
// may have meant.
func unknownCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	message := fmt.Sprintf("unknown command %q for %q", args[0], cmd.CommandPath())
	// Heroku writes apps:create.
	words := slices.Concat(strings.Fields(cmd.CommandPath())[1:], strings.Split(args[0], ":"), args[1:])
	if text := adviceFor(words); text != "" {
		return usagef("%s; %s", message, text)
	}
	if meant, _, _ := cmd.Root().Find(words); meant != cmd && meant != nil {
		return usagef("%s, did you mean %q?", message, meant.CommandPath())
	}
	// A verb belongs to its noun: `dlq delete` does not mean `function delete`.
	found := commandsNamed(cmd, args[0])
	if len(found) == 0 && !isVerb(args[0]) {
		found = commandsNamed(cmd.Root(), args[0])
	}
	if len(found) > 0 && len(found) <= maxSuggestions {
		return usagef("%s, did you mean %s?", message, strings.Join(found, " or "))
	}
	var names []string
	for _, sub := range cmd.Commands() {
		if !sub.Hidden {
			names = append(names, sub.Name())
		}
	}
	if cmd.HasParent() && isVerb(args[0]) {
		return usagef("%s, which has %s", message, strings.Join(names, ", "))
	}
	return usagef("%s%s", message, setting.Suggest(args[0], names))
}

const maxSuggestions = 4

// commandsNamed returns the quoted paths of the commands below parent that a word may stand for.
func commandsNamed(parent *cobra.Command, word string) (found []string) {
	aboutFunctions := ""
	walk(parent, func(cmd *cobra.Command) {
		named := cmd.Name() == word || cmd.Name() == word+"s" || cmd.HasAlias(word)
		covers := slices.Contains(cmd.SuggestFor, word) || slices.Contains(cmd.SuggestFor, strings.TrimSuffix(word, "s"))
		if !named && !covers {
			return
		}
		found = append(found, strconv.Quote(cmd.CommandPath()))
		if cmd.HasParent() && cmd.Parent().Name() == "function" {
			aboutFunctions = strconv.Quote(cmd.CommandPath())
		}
	})
	if aboutFunctions != "" { // a bare verb, such as ls
		return []string{aboutFunctions}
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
	if missing, ok := errors.AsType[*pflag.ValueRequiredError](err); ok && missing.GetFlag().Name == "tail" {
		return usagef("--tail takes a number of lines; to keep watching, run `covey logs --follow`")
	}
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return &usageError{err}
	}
	name := unknown.GetSpecifiedName()
	if name == "t" && cmd.Name() == "logs" { // Heroku's
		return usagef("%w; to keep watching, run `covey logs --follow`", err)
	}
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
