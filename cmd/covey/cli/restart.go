package cli

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/node/client"
)

// restartCommand is `covey restart`.
func restartCommand(sess *session) *cobra.Command {
	return &cobra.Command{
		Use: "restart [APP/]NAME", Short: "Replace a function's instances",
		Long: `Replace the instances of all versions of a function, without failing a call. Meanwhile, each node
runs up to 25% more instances, even beyond --max-instances. An old instance serves until its
replacement is ready, and then finishes its calls. If a new one fails to start, the old ones stay,
and the exit code is 1.`,
		Example: "  covey restart hello\n  covey restart shop/web -o json",
		Args:    exactly(1, "a function's NAME"), ValidArgsFunction: sess.functionNames(),
		RunE: sess.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			app, name, qualifier, err := sess.target(args[0])
			if err != nil {
				return err
			}
			if qualifier != "" {
				return usagef("a restart covers all versions; leave out :%s", qualifier)
			}
			sess.say("restarting %s/%s", app, name)
			nodes, err := c.Restart(cmd.Context(), app, name)
			if err != nil {
				return fmt.Errorf("restart %s: %w", args[0], err)
			}
			var replaced int
			var failures error
			for _, n := range nodes {
				replaced += n.Replaced
				if n.Error != "" {
					failures = errors.Join(failures, fmt.Errorf("%s may still have old instances: %s", n.Node, n.Error))
				}
			}
			return errors.Join(sess.printLine(nodes, "instances replaced: %d", replaced), failures)
		}),
	}
}
