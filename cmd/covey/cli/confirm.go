package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

const yesHelp = "go ahead without asking for confirmation"

var errDeclined = errors.New("canceled; nothing was changed")

// confirmation adds --yes to a destructive command. The returned function takes the
// action, such as "delete app shop", and returns nil if the command may proceed. Without
// --yes it asks on a terminal, and fails anywhere else.
func (s *session) confirmation(cmd *cobra.Command) func(format string, args ...any) error {
	yesFlag(cmd)
	return func(format string, args ...any) error { return s.ask(cmd, fmt.Sprintf(format, args...)) }
}

// yesFlag is all that a command needs if only the cluster knows when to ask.
func yesFlag(cmd *cobra.Command) {
	if cmd.Flag("yes") == nil { // a command may have several reasons to ask
		cmd.Flags().BoolP("yes", "y", false, yesHelp)
	}
}

// confirmationOnce is confirmation for a question that includes the cluster's, so that the user is not asked twice.
func (s *session) confirmationOnce(cmd *cobra.Command) func(format string, args ...any) error {
	confirm := s.confirmation(cmd)
	return func(format string, args ...any) error {
		if err := confirm(format, args...); err != nil {
			return err
		}
		return cmd.Flags().Set("yes", "true")
	}
}

// ask returns nil if the user confirms an action.
func (s *session) ask(cmd *cobra.Command, action string) error {
	yes, _ := cmd.Flags().GetBool("yes") // false without the flag
	switch {
	case yes:
		return nil
	case !terminal(s.env.Stdin):
		return usagef("this would %s; pass --yes to confirm", action)
	}
	if !s.prompt(cmd.Context(), "This will "+action+". Continue?") {
		return errDeclined
	}
	return nil
}

// prompt asks a question on the terminal, whatever the flags say, and reports whether the answer is yes.
func (s *session) prompt(ctx context.Context, question string) bool {
	fmt.Fprintf(s.env.Stderr, "%s [y/N] ", question)
	answer := make(chan string, 1)
	go func() { // after an interrupt, it ends with the process
		line, _ := bufio.NewReader(s.env.Stdin).ReadString('\n') // no input means no
		answer <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case text := <-answer:
		return text == "y" || text == "yes"
	case <-ctx.Done():
		return false
	}
}

// destructive makes cmd ask for confirmation. action is a format for its first argument.
func (s *session) destructive(cmd *cobra.Command, action string) *cobra.Command {
	confirm := s.confirmation(cmd)
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := confirm(action, args[0]); err != nil {
			return err
		}
		return run(cmd, args)
	}
	return cmd
}
