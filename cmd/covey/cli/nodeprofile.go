package cli

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/internal/fsync"
	"github.com/covey-dev/covey/node/client"
)

// profileCommand is `covey node profile`.
func (g nodeCommands) profileCommand() *cobra.Command {
	var length time.Duration
	cmd := &cobra.Command{
		Use: "profile NODE [cpu|heap|allocs|goroutine]", Short: "Save a pprof profile of a node's daemon",
		Long: `Save a profile of a node's daemon in the current folder, and print the file's name. The default
is cpu. It does not cover the functions. The token needs the admin scope.`,
		Example: "  go tool pprof -top $(covey node profile rack-2)\n  covey node profile rack-2 heap",
		Args:    between(1, 2, "a node's name or ID, and an optional kind of profile"),
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			node := args[0]
			kind := "cpu"
			if len(args) > 1 {
				kind = args[1]
			}
			if kind == "cpu" {
				g.say("profiling %s for %v", node, length)
			}
			file := fmt.Sprintf("%s-%s-%s.pprof", node, kind, time.Now().Format("20060102-150405"))
			if err := fsync.Replace(file, func(w io.Writer) error { return c.Profile(cmd.Context(), node, kind, length, w) }); err != nil {
				return err
			}
			return g.printLine(map[string]any{"file": file}, "%s", file)
		}),
	}
	durationFlag(cmd.Flags(), &length, "duration", 10*time.Second, "how long a CPU profile takes, up to 1m")
	return cmd
}
