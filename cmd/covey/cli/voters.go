package cli

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// nodeFlags declares what a node chooses when it joins, and only an admin can change later.
func nodeFlags(f *pflag.FlagSet, labels *[]string, neverVote *bool) {
	f.StringSliceVar(labels, "node-label", nil, "label for node selectors to match (`NAME=VALUE`, repeatable)")
	f.BoolVar(neverVote, "never-vote", false, "bar the node from voting, so that it does not get the cluster's keys")
}

// updateCommand is `covey node update`.
func (g nodeCommands) updateCommand() *cobra.Command {
	var (
		labels    []string
		neverVote bool
		in        wire.NodeUpdate
	)
	cmd := &cobra.Command{
		Use: "update NODE", Short: "Change a node's labels, or bar it from voting",
		Long: `Change a node's labels, or bar it from voting. A node cannot change either by itself after it has
joined, because its labels decide which functions' secrets it gets, and voters get the cluster's keys.

Functions whose node selectors no longer match leave the node. A barred voter hands over its votes
and deletes the keys. The command refuses if the other voters would have no quorum.`,
		Example: `  covey node update rack-2 --node-label disk=ssd --remove-label gpu
  covey node update branch-office --never-vote
  covey node update branch-office --never-vote=false`,
		Args: exactly(1, "a node's name or ID"),
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, args []string) (err error) {
			if in.SetLabels, err = pairs("--node-label", labels); err != nil {
				return err
			}
			if cmd.Flags().Changed("never-vote") {
				in.NeverVote = &neverVote
			} else if len(labels)+len(in.RemoveLabels) == 0 {
				return usagef("nothing to change; use --node-label, --remove-label or --never-vote")
			}
			if err := c.UpdateNode(cmd.Context(), args[0], in); err != nil {
				return fmt.Errorf("update node %s: %w", args[0], err)
			}
			g.say("updated node %s", args[0])
			if neverVote {
				g.say("if it has ever voted, it knew the cluster's keys; to replace them, run `covey cluster ca rotate` and `covey secret rotate-key`")
			}
			if nodes, err := c.Nodes(cmd.Context()); neverVote && err == nil && len(slices.DeleteFunc(nodes, func(n wire.NodeStatus) bool { return n.NeverVote })) < 3 {
				g.say("warning: fewer than three nodes may vote, so only one will, and the cluster cannot survive its failure")
			}
			return g.printNodes(cmd, c, args[0])
		}),
	}
	nodeFlags(cmd.Flags(), &labels, &neverVote)
	cmd.Flags().StringSliceVar(&in.RemoveLabels, "remove-label", nil, "label to remove (`NAME`, repeatable)")
	return cmd
}

// printNodes prints, for -o json, the nodes with a name or an ID, or all of them.
func (g nodeCommands) printNodes(cmd *cobra.Command, c *client.Client, node string) error {
	if !g.json() {
		return nil
	}
	nodes, err := c.Nodes(cmd.Context())
	if err != nil {
		return fmt.Errorf("list nodes: %w", err)
	}
	return g.printJSON(slices.DeleteFunc(nodes, func(n wire.NodeStatus) bool { return node != "" && n.ID != node && n.Name != node }))
}

// votersCommand is `covey node voters`.
func (g nodeCommands) votersCommand() *cobra.Command {
	return &cobra.Command{
		Use: "voters 3|5|auto", Short: "Choose the number of voters",
		Long: `Choose how many nodes vote in each Raft group. Three voters tolerate one failure. Five tolerate
two at once, but every write then waits for three disks. The default, auto, means three voters
in a cluster of up to six nodes, and five in a larger one.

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
			return g.printNodes(cmd, c, "")
		}),
	}
}
