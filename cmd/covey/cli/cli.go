package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"
)

// Env holds a command's standard streams and environment, so that tests can replace
// them.
type Env struct {
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	// LookupEnv behaves like os.LookupEnv.
	LookupEnv func(string) (string, bool)
}

// System returns the process's real environment.
func System() Env {
	return Env{Stdin: os.Stdin, Stdout: escaped(os.Stdout), Stderr: escaped(os.Stderr), LookupEnv: os.LookupEnv}
}

// Run executes a command line, given without the program name, and returns the exit
// code. Cancelling ctx stops the command gracefully.
func Run(ctx context.Context, env Env, args []string) int {
	sess := &session{printer: printer{env: env}}
	root := newRoot(sess)
	root.SetArgs(args)
	cmd, err := root.ExecuteContextC(ctx)
	if err != nil && !sess.ran {
		// Errors before the command runs come from cobra's argument parsing.
		if _, ok := errors.AsType[*usageError](err); !ok {
			err = &usageError{err}
		}
	}
	if code := exitCode(ctx, err); code != ExitOK {
		if code == ExitInterrupted {
			return code
		}
		explainFailure(env.Stderr, err)
		if code == ExitUsage {
			_, _ = fmt.Fprintf(env.Stderr, "Try '%s --help'.\n", cmd.CommandPath())
			if cmd.CommandPath() == "covey start" && sess.config != "" {
				return ExitNoRestart // the unit must restart after ExitUsage, because a panic has that code too
			}
		}
		return code
	}
	return ExitOK
}

// newRoot builds the command tree. Each run gets its own, because commands hold flag values.
func newRoot(sess *session) *cobra.Command {
	root := &cobra.Command{
		Use:     "covey",
		Version: thisBuild().Version,
		Short:   "A serverless cluster for your own machines, in one binary",
		Long: `Covey runs serverless functions on your own machines, with one binary per machine.

Flags override COVEY_... environment variables, which override the --config file.
Select a cluster with covey login, or with COVEY_ADDR and COVEY_TOKEN. On a node, root
needs neither.

` + exitHelp,
		Example: `  covey dev                                   # run a temporary single-node cluster
  covey start --init                          # create a cluster
  covey start --join TOKEN                    # join it from another machine
  covey deploy hello ./hello                  # build a Go function and deploy it
  covey invoke hello -d '{"name":"you"}'      # call it`,
		SilenceErrors: true,
		SilenceUsage:  true,
		PersistentPreRunE: func(cmd *cobra.Command, args []string) error {
			if err := sess.loadConfig(cmd); err != nil {
				return &usageError{err}
			}
			sess.ran = true
			return sess.chooseAppHere(cmd, args)
		},
	}
	root.SetIn(sess.env.Stdin)
	root.SetOut(sess.env.Stdout)
	root.SetErr(sess.env.Stderr)
	root.SetFlagErrorFunc(flagError)
	sess.registerFlags(root)
	root.AddGroup(
		&cobra.Group{ID: "functions", Title: "Functions:"},
		&cobra.Group{ID: "events", Title: "Events:"},
		&cobra.Group{ID: "monitoring", Title: "Monitoring:"},
		&cobra.Group{ID: "cluster", Title: "Cluster:"},
	)
	add := func(group string, commands ...*cobra.Command) {
		for _, c := range commands {
			c.GroupID = group
			root.AddCommand(c)
		}
	}
	add("functions", newCommand(sess), sdkCommand(sess), runCommand(sess), deployCommand(sess))
	add("functions", invocationCommands{sess}.commands()...)
	add("functions", executionCommands{sess}.command())
	add("functions", functionCommands{sess}.command(), aliasCommands{sess}.command(), releaseCommand(sess), rollbackCommand(sess), appCommands{sess}.command())
	add("functions", domainCommands{sess}.command(), networkCommand(sess), permissionCommands{sess}.command(), runtimeCommand(sess), awsSDKCommand(sess))
	add("functions", secretCommands{sess}.command(), advisoryCommands{sess}.command(), sbomCommand(sess))
	add("events", connectionCommand(sess))
	add("events", triggerCommands{sess}.commands()...)
	add("events", sourceCommands{sess}.commands()...)
	add("events", objectCommands{sess}.command(), itemCommands{sess}.command(), backlogCommands{sess}.dlqCommand(),
		group("events", "Watch events and inspect backlogs", messageCommands{sess}.tailCommand(), backlogCommands{sess}.backlogCommand()))
	add("monitoring", consoleCommand(sess), topCommand(sess), historyCommand(sess), requestsCommand(sess), logsCommand(sess), explainCommand(sess), auditCommand(sess), usageCommand(sess))
	add("cluster", startCommand(sess), devCommand(sess))
	add("cluster", nodeCommands{sess}.commands()...)
	add("cluster", doctorCommand(sess), loginCommand(sess), contextCommand(sess), caCommand(sess))
	add("cluster", tokenCommands{sess}.command(), backupCommand(sess), restoreCommand(sess), recoverCommand(sess), lostCommand(sess))
	root.AddCommand(versionCommand(sess))
	walk(root, func(cmd *cobra.Command) {
		if isGroup(cmd) {
			// cobra checks arguments only if a command is runnable.
			cmd.Args, cmd.RunE = unknownCommand, func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
		}
	})
	return root
}

// group returns a command that only holds subcommands.
func group(name, short string, commands ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: name, Short: short}
	cmd.AddCommand(commands...)
	return cmd
}

// isGroup reports whether cmd only holds subcommands. `covey backup FILE` and `covey ca` have some, but also run by themselves.
func isGroup(cmd *cobra.Command) bool {
	return cmd.HasSubCommands() && !strings.HasSuffix(cmd.Use, " FILE") && cmd.Name() != "ca"
}

// walk visits cmd and every command below it, except hidden ones.
func walk(cmd *cobra.Command, visit func(*cobra.Command)) {
	if cmd.Hidden {
		return
	}
	visit(cmd)
	for _, sub := range cmd.Commands() {
		walk(sub, visit)
	}
}

// version is stamped in by the linker (see the Makefile) and never set otherwise.
var version string

// buildInfo describes this binary.
type buildInfo struct {
	Version  string `json:"version"`
	Revision string `json:"revision,omitempty"`
	Modified bool   `json:"modified,omitempty"`
	Go       string `json:"go"`
	Platform string `json:"platform"`
}

// thisBuild reads the embedded build information, which also works for `go install`.
func thisBuild() buildInfo {
	b := buildInfo{Version: "unknown", Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return b
	}
	b.Version = info.Main.Version
	if version != "" {
		b.Version = version
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			b.Revision = s.Value
		case "vcs.modified":
			b.Modified = s.Value == "true"
		}
	}
	return b
}

// versionCommand is `covey version`.
func versionCommand(sess *session) *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Show the version of this binary",
		Example: "  covey version -o json",
		Args:    none,
		RunE: func(*cobra.Command, []string) error {
			b := thisBuild()
			if sess.json() {
				return sess.printJSON(b)
			}
			_, err := fmt.Fprintf(sess.env.Stdout, "covey %s %s %s\n", b.Version, b.Platform, b.Go)
			return err
		},
	}
}
