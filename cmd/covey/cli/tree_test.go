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
		if slices.Contains([]string{".git", "build", "docs/adr", "test"}, name) && entry.IsDir() {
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

func TestTheCommandLineStaysSmall(t *testing.T) {
	t.Parallel()
	root := testRoot()
	root.InitDefaultHelpCmd()
	var flags int
	walk(root, func(cmd *cobra.Command) {
		if cmd.Name() == "deploy" {
			cmd.InitDefaultHelpFlag()
			cmd.LocalFlags().VisitAll(func(*pflag.Flag) { flags++ })
		}
	})
	if flags > 25 {
		t.Errorf("deploy has %d flags, want at most 25", flags)
	}
	var help strings.Builder
	Run(t.Context(), Env{Stdout: &help, Stderr: io.Discard}, []string{"--help"})
	lines := strings.Split(help.String(), "\n")
	tooWide := slices.ContainsFunc(lines, func(line string) bool { return len(line) > 80 })
	if len(lines) > 24 || tooWide || !strings.Contains(help.String(), "rollback") {
		t.Errorf("the help must list the commands on one screen:\n%s", &help)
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
		"":                  "execution*, function,",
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

func TestEachActionHasOneVerb(t *testing.T) {
	t.Parallel()
	walk(testRoot(), func(cmd *cobra.Command) {
		// update patches, whereas create --replace resets. The others are what users of other tools type.
		if slices.Contains([]string{"covey function update", "covey node update", "covey advisories update", "covey secret set", "covey permissions revoke", "covey describe"}, cmd.CommandPath()) {
			return
		}
		if len(cmd.Aliases) > 0 || standardVerb(cmd.Name()) != cmd.Name() {
			t.Errorf("%s must be named %s and have no aliases", cmd.CommandPath(), standardVerb(cmd.Name()))
		}
		// Top-level commands, such as nodes and logs, are shortcuts.
		verb, _, _ := strings.Cut(strings.ToLower(cmd.Short), " ")
		if cmd.Parent() != cmd.Root() && cmd.Name() != "purge" && slices.Contains([]string{"list", "create", "delete"}, standardVerb(verb)) && cmd.Name() != verb {
			t.Errorf("%s (%q) must be named %s", cmd.CommandPath(), cmd.Short, standardVerb(verb))
		}
	})
}

// TestEachFlagHasOneMeaning requires flags of the same name to have the same type,
// shorthand and help text, apart from remarks in parentheses.
func TestEachFlagHasOneMeaning(t *testing.T) {
	t.Parallel()
	meanings := map[string]string{}
	walk(testRoot(), func(cmd *cobra.Command) {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			// These two have the names of their settings in covey.yaml.
			if cmd.CommandPath() == "covey table create" && (f.Name == "key" || f.Name == "expires") {
				return
			}
			help, _, _ := strings.Cut(f.Usage, " (")
			meaning := fmt.Sprintf("-%s --%s %s: %s", f.Shorthand, f.Name, f.Value.Type(), help)
			for _, name := range []string{f.Name, f.Shorthand} {
				if other, ok := meanings[name]; ok && name != "" && other != meaning {
					t.Errorf("%s has %q, but another command has %q", cmd.CommandPath(), meaning, other)
				}
				meanings[name] = meaning
			}
		})
	})
}

func TestMistakesGetASuggestion(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"ls":                      "covey function list",
		"inspect hello":           "covey function show",
		"remove hello --triggers": "covey function delete",
		"versions hello":          "covey function versions",
		"queues":                  "covey queue list",
		"node remove n1":          "covey node delete",
		"token revoke t1":         "covey token delete",
		"bucket cp a b:c":         "covey bucket copy",
		"table items users":       "covey table list",
		"queue craete q":          "create",
		"deplyo .":                "deploy",
		"logs --fol":              "--follow",
		"functions":               "covey function list",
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
