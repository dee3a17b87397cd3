package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/covey-dev/covey/test/testenv"
)

func testRoot() *cobra.Command { return newRoot(new(session)) }

// TestEveryCommandHasValidExamples parses each example with the real command tree.
func TestEveryCommandHasValidExamples(t *testing.T) {
	t.Parallel()
	example := regexp.MustCompile(`\bcovey ((?:'[^']*'|[^\n#|>&)])+)`)
	argument := regexp.MustCompile(`'[^']*'|[^ ]+`)
	walk(testRoot(), func(cmd *cobra.Command) {
		if cmd.Short == "" || !cmd.HasSubCommands() && !strings.Contains(cmd.Example, cmd.CommandPath()) {
			t.Errorf("%s needs a summary and an example", cmd.CommandPath())
		}
		for _, m := range example.FindAllStringSubmatch(cmd.Example, -1) {
			found, args, err := testRoot().Find(argument.FindAllString(m[1], -1))
			if err := errors.Join(err, found.ParseFlags(args), found.ValidateArgs(found.Flags().Args())); err != nil {
				t.Errorf("%s: %v", m[0], err)
			}
		}
	})
}

// TestQuotedCommandsExist checks the commands and flags that errors, comments and documents put in backquotes.
func TestQuotedCommandsExist(t *testing.T) {
	t.Parallel()
	root, quoted := testRoot(), regexp.MustCompile("`covey\\s([a-z][^`|&;\"%]*)")
	root.InitDefaultHelpCmd()
	root.AddCommand(&cobra.Command{Use: "host-runtime"}) // package hosted takes it before cobra runs
	repo, checked := os.DirFS("../../.."), 0
	err := fs.WalkDir(repo, ".", func(name string, entry fs.DirEntry, err error) error {
		if slices.Contains([]string{".git", "build", "test"}, name) && entry.IsDir() {
			return fs.SkipDir
		}
		if err != nil || !slices.Contains([]string{".go", ".md", ".yml", ".tmpl"}, path.Ext(name)) {
			return err
		}
		text, err := fs.ReadFile(repo, name)
		for _, m := range quoted.FindAllStringSubmatch(strings.ReplaceAll(string(text), "\n//", ""), -1) {
			checked++
			cmd, args, _ := root.Find(strings.Fields(m[1]))
			if cmd.HasSubCommands() && len(args) > 0 && unicode.IsLower(rune(args[0][0])) {
				t.Errorf("%s: covey %s: no such command", name, m[1])
			}
			cmd.InitDefaultHelpFlag()
			for _, arg := range args {
				arg, _, _ = strings.Cut(arg, "=")
				if flag, ok := strings.CutPrefix(arg, "--"); ok && cmd.Flag(flag) == nil {
					t.Errorf("%s: covey %s: no flag %s", name, m[1], arg)
				}
			}
		}
		return err
	})
	if err != nil || checked == 0 {
		t.Fatalf("checked %d commands: %v", checked, err)
	}
}

// printed returns the standard output of a command that needs no cluster.
func printed(t *testing.T, args ...string) string {
	t.Helper()
	var out strings.Builder
	noVariables := func(string) (string, bool) { return "", false }
	if code := Run(t.Context(), Env{Stdout: &out, Stderr: io.Discard, LookupEnv: noVariables}, args); code != ExitOK {
		t.Errorf("covey %s: exit code %d", strings.Join(args, " "), code)
	}
	return out.String()
}

func TestHelpListsOnlyEverydayCommands(t *testing.T) {
	t.Parallel()
	help := printed(t, "--help")
	var listed []string
	for _, m := range regexp.MustCompile(`(?m)^  (\w+)`).FindAllStringSubmatch(help, -1) {
		listed = append(listed, m[1])
	}
	slices.Sort(listed)
	if want := slices.Sorted(slices.Values(everydayCommands())); !slices.Equal(listed, want) {
		t.Errorf("the help lists %v, want %v", listed, want)
	}
	if len(listed) > 22 {
		t.Errorf("the help lists %d commands; leave one to `covey help all`", len(listed))
	}
	if !strings.Contains(help, "`covey help all`") || strings.Contains(help, "Other:") {
		t.Errorf("the help does not say how to see the rest, or has an empty group:\n%s", help)
	}
}

func TestHelpAllAndCompletionKnowEveryCommand(t *testing.T) {
	t.Parallel()
	help, completions := printed(t, "help", "all"), printed(t, cobra.ShellCompRequestCmd, "")
	for _, cmd := range testRoot().Commands() {
		if cmd.Hidden {
			continue
		}
		if !strings.Contains(help, cmd.Short) {
			t.Errorf("`covey help all` does not explain %s", cmd.Name())
		}
		if !strings.Contains(completions, cmd.Name()+"\t"+cmd.Short) {
			t.Errorf("the shell does not complete %s", cmd.Name())
		}
	}
	for line := range strings.SplitSeq(help+printed(t, "--help"), "\n") {
		if len(line) > 80 {
			t.Errorf("a line of the help does not fit a terminal: %s", line)
		}
	}
}

func TestEveryHelpFits100Columns(t *testing.T) {
	t.Parallel()
	topics := []string{"covey flags", "covey settings"}
	walk(testRoot(), func(cmd *cobra.Command) { topics = append(topics, cmd.CommandPath()) })
	for _, topic := range topics {
		var help strings.Builder
		Run(t.Context(), Env{Stdout: &help, Stderr: io.Discard}, strings.Fields(topic + " --help")[1:])
		// An example stays on one line, for copying.
		text := regexp.MustCompile(`(?s)Examples:.*?\nFlags:`).ReplaceAllString(help.String(), "")
		if long := regexp.MustCompile(`.{101,}`).FindString(text); long != "" || text == "" {
			t.Errorf("%s --help is empty, or has the line %q", topic, long)
		}
	}
}

func TestHelpMarksExperimentalCommands(t *testing.T) {
	t.Parallel()
	help := func(line string) string {
		var out strings.Builder
		Run(t.Context(), Env{Stdout: &out, Stderr: io.Discard}, strings.Fields(line+" --help"))
		return out.String()
	}
	for line, want := range map[string]string{
		"":                  "run*",
		"all":               "execution*",
		"secret":            "Experimental commands: rotate-key.",
		"secret rotate-key": "This command is experimental",
	} {
		if got := help(line); !strings.Contains(got, want) {
			t.Errorf("covey %s --help lacks %q:\n%s", line, want, got)
		}
	}
	if got := help("secret set"); strings.Contains(got, "experimental") {
		t.Errorf("a stable command is marked:\n%s", got)
	}
}

func TestUsualNamesWork(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"functions ls": "function list", "apps destroy": "app delete", "object cp": "object copy", "node rm": "node delete",
		"domains add": "domain create", "releases view": "release show", "buses ls": "bus list", "item cat": "item get",
	} {
		if cmd, _, _ := testRoot().Find(strings.Fields(line)); cmd.CommandPath() != "covey "+want {
			t.Errorf("covey %s runs %s, want %s", line, cmd.CommandPath(), want)
		}
	}
	walk(testRoot(), func(cmd *cobra.Command) {
		for _, name := range append([]string{cmd.Name()}, cmd.Aliases...) {
			if !cmd.HasParent() {
				return
			}
			if found, _, _ := cmd.Parent().Find([]string{name}); found != cmd {
				t.Errorf("the name %s of %s belongs to %s", name, cmd.CommandPath(), found.CommandPath())
			}
		}
	})
}

// TestEachFlagHasOneType lets the environment and the config file set a flag for any command.
func TestEachFlagHasOneType(t *testing.T) {
	t.Parallel()
	types := map[string]string{}
	walk(testRoot(), func(cmd *cobra.Command) {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			// These two have the names of their settings in covey.yaml.
			if cmd.CommandPath() == "covey table create" && (f.Name == "key" || f.Name == "expires") {
				return
			}
			if other, ok := types[f.Name]; ok && other != f.Value.Type() {
				t.Errorf("--%s of %s is a %s, but elsewhere a %s", f.Name, cmd.CommandPath(), f.Value.Type(), other)
			}
			types[f.Name] = f.Value.Type()
		})
	})
}

func TestCommandsOfOtherToolsNameOurs(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"ps -a": "covey function list", "config:set A=b": "covey function update", "ps:scale web=2": "--min-instances",
		"apps create shop": "covey deploy", "apps:destroy shop": "covey app delete", "certs add a.example": "covey domain",
		"auth login": "covey login", "tail": "covey logs --follow", "logs --tail": "covey logs --follow",
		"secrets unset A": "covey secret delete", "cluster context list": "covey context", "app releases list": "covey release",
		"table delete users:ann": "covey item delete users:ann", "bucket ls photos": "covey object list photos",
		"bucket cp a b:c": "covey object copy",
		"logs -t":         "covey logs --follow", "start web": "covey invoke", "secret set A=b": "covey secret set NAME",
		"bucket rm photos a.txt": "covey object delete photos:a.txt", "table rm users:* -a shop": "covey item delete 'users:*' --app shop",
		"dlq delete jobs": "purge", "item show a:b": "get",
	} {
		var out strings.Builder
		noVariables := func(string) (string, bool) { return "", false }
		code := Run(t.Context(), Env{Stdout: io.Discard, Stderr: &out, LookupEnv: noVariables}, strings.Fields(line))
		if code != ExitUsage || !strings.Contains(out.String(), want) {
			t.Errorf("covey %s: exit code %d, %q; want it to name %s", line, code, out.String(), want)
		}
	}
}

func TestMistakesGetASuggestion(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"ls":                      "covey function list",
		"inspect hello":           "covey function show",
		"remove hello --triggers": "covey function delete",
		"versions hello":          "covey function versions",
		"table items users":       "covey item",
		"queue craete q":          "create",
		"deplyo .":                "deploy",
		"bakcup":                  "backup",
		"logs --fol":              "--follow",
		"route create a /b":       "covey trigger",
		"audit":                   "covey cluster audit",
		"deploy --idle-ttl 1m":    "--set idleTTL=VALUE",
		"deploy --set idelTTL=1m": "idleTTL",
		"start --label a=b":       "--node-label",
		"deploy . --memroy 1G":    "--memory",
	} {
		var out strings.Builder
		code := Run(t.Context(), Env{Stdout: io.Discard, Stderr: &out}, strings.Fields(line))
		if code != ExitUsage || !strings.Contains(out.String(), fmt.Sprintf("did you mean %q?", want)) {
			t.Errorf("covey %s: exit code %d, %q; want a suggestion of %s", line, code, out.String(), want)
		}
	}
}

func TestGeneratedReference(t *testing.T) {
	t.Parallel()
	var b strings.Builder
	b.WriteString("<!-- Generated by make generate. DO NOT EDIT. -->\n")
	root := testRoot()
	root.Long, root.Example = flagsHelp, "  covey dev"
	walk(root, func(cmd *cobra.Command) {
		level := min(len(strings.Fields(cmd.CommandPath())), 3)
		fmt.Fprintf(&b, "\n%s %s\n\n%s\n\n", strings.Repeat("#", level), cmd.CommandPath(), cmp.Or(cmd.Long, cmd.Short+"."))
		if note := stabilityNote(cmd); note != "" {
			fmt.Fprintf(&b, "*%s* See [compatibility](compatibility.md).\n\n", note)
		}
		for _, sub := range cmd.Commands() {
			if !sub.Hidden {
				fmt.Fprintf(&b, "- [%s](#%s): %s\n", sub.Name(), strings.ReplaceAll(sub.CommandPath(), " ", "-"), sub.Short)
			}
		}
		if cmd.Example == "" && cmd.HasParent() {
			return
		}
		flags := cmd.LocalFlags()
		// These defaults depend on the machine.
		for _, name := range []string{"name", "data-dir"} {
			if f := flags.Lookup(name); f != nil {
				f.DefValue = ""
			}
		}
		fmt.Fprintf(&b, "```text\n%s\n\nExamples:\n%s\n", cmd.UseLine(), cmd.Example)
		if flags.HasFlags() {
			fmt.Fprintf(&b, "\nFlags:\n%s", flags.FlagUsagesWrapped(110))
		}
		b.WriteString("```\n")
	})
	testenv.Generated(t, "../../../docs/reference/cli.md", b.String())
}
