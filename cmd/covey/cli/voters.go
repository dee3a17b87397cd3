package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// votersCommand is `covey node voters`.
func (g nodeCommands) votersCommand() *cobra.Command {
	return &cobra.Command{
		Use: "voters 3|5|auto", Short: "Choose the number of voters",
		Long: `Choose how many nodes vote in each Raft group. Three voters outlast one failure. Five outlast
two at once, and every write then waits for three disks. The default, auto, means three voters
below seven nodes, and then five.

Covey picks the nodes, and spreads them over the values of the node label "zone". The votes
move within seconds; covey status shows the result.`,
		Example: "  covey node voters 5\n  covey node voters auto",
		Args:    exactly(1, "3, 5 or auto"),
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			voters, ok := map[string]uint32{"3": 3, "5": 5, "auto": 0}[args[0]]
			if !ok {
				return usagef("a cluster cannot have %s voters; choose 3, 5 or auto", args[0])
			}
			if err := c.SetVoters(cmd.Context(), wire.VotersRequest{Voters: voters}); err != nil {
				return fmt.Errorf("choose the number of voters: %w", err)
			}
			g.say("voters set to %s; `covey status` shows when the votes have moved", args[0])
			return nil
		}),
	}
}
