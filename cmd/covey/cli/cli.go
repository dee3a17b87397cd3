package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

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
	if len(args) > 0 && (args[0] == cobra.ShellCompRequestCmd || args[0] == cobra.ShellCompNoDescRequestCmd) {
		registerFlagCompletions(sess, root)
	}
	root.SetArgs(args)
	cmd, err := root.ExecuteContextC(ctx)
	if err != nil && !sess.ran {
		// Errors before the command runs come from cobra's argument parsing.
		if _, ok := errors.AsType[*usageError](err); !ok {
			err = &usageError{err}
		}
	}
	if code := exitCode(ctx, err); code != ExitOK {
		_, unfinished := errors.AsType[*unfinishedError](err)
		if code == ExitInterrupted && !unfinished {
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
		Use:           "covey",
		Version:       thisBuild().Version,
		Short:         "Covey runs serverless functions on your own machines",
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
	add := func(title string, commands ...*cobra.Command) {
		root.AddGroup(&cobra.Group{ID: title, Title: title})
		for _, c := range commands {
			c.GroupID = title
			root.AddCommand(c)
		}
	}
	add("Develop", appless(newCommand(sess)), runCommand(sess), appless(devCommand(sess)), appless(importCommand(sess)))
	add("Deploy", deployCommand(sess), rollbackCommand(sess), restartCommand(sess), invocationCommands{sess}.invokeCommand(), mapCommand(sess),
		functionCommands{sess}.command(), appCommands{sess}.command(), releaseCommand(sess), aliasCommands{sess}.command(),
		triggerCommands{sess}.command(), scheduleCommands{sess}.command(), secretCommands{sess}.command(), domainCommands{sess}.command(), appless(runtimeCommand(sess)))
	add("Watch", appless(nodeCommands{sess}.statusCommand()), logsCommand(sess), functionCommands{sess}.describeCommand(),
		invocationCommands{sess}.command(), executionCommands{sess}.command(),
		appless(topCommand(sess)), appless(consoleCommand(sess)), appless(doctorCommand(sess)))
	add("Data", queueCommands{sess}.command(), queueCommands{sess}.deadLetterCommand(), topicCommand(sess), busCommand(sess), streamCommand(sess), outboxCommand(sess),
		itemCommands{sess}.tableCommand(), itemCommands{sess}.command(), bucketCommand(sess), objectCommands{sess}.command(), d1Commands{sess}.command(), connectionCommand(sess))
	add("Access", appless(loginCommand(sess)), appless(logoutCommand(sess)), appless(contextCommand(sess)), appless(tokenCommands{sess}.command()),
		permissionCommands{sess}.command(), advisoryCommands{sess}.command())
	add("Machines", appless(startCommand(sess)), appless(nodeCommands{sess}.command()), appless(backupCommand(sess)), appless(clusterCommand(sess)))
	add("Other", appless(versionCommand(sess)), appless(completionCommand()))
	addHelp(root)
	walk(root, func(cmd *cobra.Command) {
		cmd.Aliases = append(cmd.Aliases, aliasesOf(cmd)...)
		if cmd.HasSubCommands() {
			cmd.Args = unknownCommand
		}
		if !cmd.Runnable() { // cobra checks arguments only if a command is runnable
			cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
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

// clusterCommand is `covey cluster`.
func clusterCommand(sess *session) *cobra.Command {
	return group("cluster", "Manage the cluster as a whole",
		auditCommand(sess), caCommand(sess), networkCommand(sess), lostCommand(sess), recoverCommand(sess))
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
