package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// nodeCommands inspect the cluster and manage its nodes.
type nodeCommands struct{ *session }

func (g nodeCommands) command() *cobra.Command {
	cmd := group("node", "Manage nodes", g.listCommand(), g.showCommand(),
		g.drainCommand(true), g.drainCommand(false), g.deleteCommand(), g.freeSharesCommand(), g.updateCommand(), g.votersCommand(), g.profileCommand())
	cmd.Long = `A node is one machine of the cluster. Every node takes calls and runs functions, and has a role:

    voter      stores every write and elects the leader; a quorum is a majority of the voters
    standby    stores every write too, and replaces a voter that fails
    observer   keeps a copy of the cluster's configuration
    ephemeral  stores nothing, and may be switched off at any time

Code, objects and large payloads are stored as blobs, each on up to three nodes that are not ephemeral.`
	return cmd
}

// statusCommand is `covey status`. It fails if anything is critical, so scripts can poll it.
func (g nodeCommands) statusCommand() *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show what is wrong in the cluster, and how to fix it",
		Long: `Show the cluster's status and its problems. The exit code is 6 without a quorum,
and 1 if anything else is critical. Warnings do not change it.`,
		Example: "  covey status\n  covey status -o json",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return usagef("covey status covers the whole cluster; for one part, run `covey app show APP` or `covey describe NAME`")
			}
			return nil
		},
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			s, err := c.Status(cmd.Context())
			if err != nil {
				return fmt.Errorf("read status: %w", err)
			}
			if g.json() {
				err = g.printJSON(s)
			} else {
				err = g.showStatus(s)
			}
			if err != nil {
				return err
			}
			if !s.Quorum {
				return fmt.Errorf("the cluster has no quorum; deployed functions keep running, but changes fail: %w", client.ErrUnavailable)
			}
			if len(s.Problems) > 0 && s.Problems[0].Severity == wire.Critical {
				return fmt.Errorf("the cluster has a critical problem: %s", s.Problems[0])
			}
			return nil
		}),
	}
}

// verdict sums up a status in one line.
func verdict(s *wire.Status) string {
	critical := 0
	for _, p := range s.Problems {
		if p.Severity == wire.Critical {
			critical++
		}
	}
	switch warnings := len(s.Problems) - critical; {
	case !s.Quorum:
		return "The cluster has no quorum."
	case critical > 0:
		return fmt.Sprintf("The cluster needs attention: %s.", counted(critical, "critical problem"))
	case warnings > 0:
		return fmt.Sprintf("The cluster has %s.", counted(warnings, "warning"))
	}
	return "The cluster is healthy."
}

// showStatus prints the verdict and the problems, and then the details.
func (g nodeCommands) showStatus(s *wire.Status) error {
	fmt.Fprintln(g.env.Stdout, verdict(s))
	problems := new(table)
	for _, p := range s.Problems {
		problems.row(p.Severity, p.String())
	}
	for _, note := range s.Notes {
		problems.row("note", note)
	}
	if err := problems.write(g.env.Stdout); err != nil {
		return err
	}
	fmt.Fprintln(g.env.Stdout)
	t := newTable("cluster", s.ClusterID)
	t.row("reported by", fmt.Sprintf("%s, %s, up since %s", s.Name, s.Role, cell(s.Started)))
	t.row("leader", cmp.Or(s.LeaderName, s.Leader, "none"))
	t.row("quorum", s.Quorum)
	t.row("fault tolerance", "tolerates "+counted(s.FaultTolerance, "node failure"))
	if s.ZoneMayFail {
		t.row("zones", fmt.Sprintf("any one of %d may fail", s.Zones))
	} else if s.Zones > 0 {
		t.row("zones", fmt.Sprintf("%d, and none may fail; that takes healthy voters in three zones, and each blob in two", s.Zones))
	}
	for _, group := range s.Groups {
		health := "no leader"
		if group.Leader != "" {
			health = fmt.Sprintf("%d of %d voters healthy", group.Healthy, group.Voters)
		}
		if store := group.Store; store != nil {
			health += fmt.Sprintf("; stores %s of at most %s", setting.Rounded(store.Bytes), setting.Rounded(store.LimitBytes))
		}
		t.row(group.Name+" group", health)
	}
	if s.Data != nil || s.Quorum {
		t.row("data", s.Data.String())
	}
	nodes := fmt.Sprintf("%d alive: %s", s.Alive, counted(s.Voters, "voter"))
	if all := s.Voters + s.Standbys + s.Observers + s.Ephemeral; s.Alive < all {
		nodes = fmt.Sprintf("%d of %d alive: %s", s.Alive, all, counted(s.Voters, "voter"))
	}
	if s.Standbys > 0 {
		nodes += ", " + counted(s.Standbys, "standby")
	}
	if s.Observers > 0 {
		nodes += ", " + counted(s.Observers, "observer")
	}
	if s.Ephemeral > 0 {
		nodes += fmt.Sprintf(", %d ephemeral", s.Ephemeral)
	}
	t.row("nodes", nodes)
	t.row("functions", fmt.Sprintf("%d in %s", s.Functions, counted(s.Apps, "app")))
	if b := s.BlobStore; b != nil {
		t.row("blob store", fmt.Sprintf("%s, %s cached", b.URL, size(b.CachedBytes)))
		switch {
		case b.Unreported > 0:
			t.row("migration", fmt.Sprintf("%d replicas (%s) left, and no report from %d of the nodes", b.Pending, size(b.PendingBytes), b.Unreported))
		case b.Pending > 0:
			t.row("migration", fmt.Sprintf("%d replicas (%s) left", b.Pending, size(b.PendingBytes)))
		default:
			t.row("migration", "done")
		}
	}
	t.row("last good backup", describeBackup(s.LastBackup))
	t.row("Raft index", s.Index)
	t.row("build", s.Build)
	if s.MayRestart {
		t.row("next restart", "safe, one node at a time")
	} else {
		t.row("next restart", "not safe: "+s.RestartBlocker)
	}
	return t.write(g.env.Stdout)
}

// listCommand is `covey node list`. Warnings go to standard error so that the table
// stays easy to parse.
func (g nodeCommands) listCommand() *cobra.Command {
	var wide bool
	cmd := &cobra.Command{
		Use: "list", Short: "List nodes",
		Example: "  covey node list\n  covey node list --wide\n  covey node list -o json",
		Args:    none,
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			nodes, err := c.Nodes(cmd.Context())
			if err != nil {
				return fmt.Errorf("list nodes: %w", err)
			}
			if g.json() {
				return g.printJSON(nodes)
			}
			t := shortNodeTable(nodes)
			if wide {
				t = nodeTable(nodes...)
			}
			if err := t.write(g.env.Stdout); err != nil {
				return err
			}
			for _, n := range nodes {
				for _, w := range n.Warnings {
					g.say("node %s: %s", n.Name, w)
				}
			}
			return nil
		}),
	}
	cmd.Flags().BoolVar(&wide, "wide", false, "also show each node's ID, version, sandbox, expected memory, runtimes and labels")
	return cmd
}

// nodeState summarizes a node's liveness and drain state.
func nodeState(n *wire.NodeStatus) string {
	switch {
	case !n.Alive && n.Error != "" && n.Role == wire.RoleEphemeral:
		return "away"
	case !n.Alive && n.Error != "":
		return "unreachable"
	case !n.Alive || n.Error != "":
		return "degraded"
	case n.Leaving:
		return "leaving"
	case n.Draining:
		return "draining"
	default:
		return "alive"
	}
}

func nodeRole(n *wire.NodeStatus) string {
	if n.Leader {
		return n.Role + " (leader)"
	} else if n.NeverVote {
		return n.Role + " (barred)"
	}
	return n.Role
}

// shortNodeTable fits 100 columns.
func shortNodeTable(nodes []wire.NodeStatus) *table {
	t := newTable("NAME", "STATE", "ROLE", "API", "INSTANCES", "IN FLIGHT", "MEMORY")
	for _, n := range nodes {
		memory := ""
		if n.MemoryLimitBytes > 0 {
			memory = size(n.MemoryUsedBytes) + " / " + size(n.MemoryLimitBytes)
		}
		t.row(n.Name, nodeState(&n), nodeRole(&n), n.API, n.Instances, n.InFlight, memory)
	}
	return t
}

func nodeTable(nodes ...wire.NodeStatus) *table {
	t := newTable("NAME", "ID", "STATE", "ROLE", "VERSION", "API", "SANDBOX", "INSTANCES", "IN FLIGHT", "QUEUED", "MEMORY USED/EXPECTED/LIMIT", "RUNTIMES", "LABELS")
	for _, n := range nodes {
		memory := "-"
		if n.MemoryLimitBytes > 0 {
			memory = size(n.MemoryUsedBytes) + " / " + size(n.MemoryExpectedBytes) + " / " + size(n.MemoryLimitBytes)
		}
		t.row(n.Name, n.ID, nodeState(&n), nodeRole(&n), n.Build, n.API, n.Sandbox, n.Instances, n.InFlight, n.Queued, memory,
			strings.Join(n.Runtimes, ","), labelText(n.Labels))
	}
	return t
}

func (g nodeCommands) showCommand() *cobra.Command {
	return &cobra.Command{
		Use: "show NODE", Short: "Show a node and its warnings",
		Example: "  covey node show rack-2",
		Args:    exactly(1, "a node's name or ID"),
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			nodes, err := c.Nodes(cmd.Context())
			if err != nil {
				return fmt.Errorf("list nodes: %w", err)
			}
			nodes = slices.DeleteFunc(nodes, func(n wire.NodeStatus) bool { return n.ID != args[0] && n.Name != args[0] })
			switch {
			case len(nodes) == 0:
				return fmt.Errorf("node %s: %w", args[0], client.ErrNotFound)
			case len(nodes) > 1:
				return usagef("several nodes are named %s; use an ID", args[0])
			}
			t := new(table)
			list := nodeTable(nodes...).rows
			for i, column := range list[0] {
				t.row(strings.ToLower(column), strings.ReplaceAll(list[1][i], ",", ", ")) // so that a long list can wrap
			}
			for _, w := range nodes[0].Warnings {
				t.row("warning", w)
			}
			return g.printTable(t, nodes[0])
		}),
	}
}

// drainCommand is `covey node drain` or `covey node resume`.
func (g nodeCommands) drainCommand(drain bool) *cobra.Command {
	verb := "resume"
	short := "Put a drained node back into service"
	result := "back in service"
	if drain {
		verb = "drain"
		short = "Move work off a node"
		result = "draining"
	}
	var deadline time.Duration
	cmd := &cobra.Command{
		Use: verb + " NODE", Short: short,
		Example: "  covey node " + verb + " rack-2",
		Args:    exactly(1, "a node's name or ID"),
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if err := c.Drain(cmd.Context(), args[0], drain); err != nil {
				return fmt.Errorf("%s node %s: %w", verb, args[0], err)
			}
			g.say("node %s is %s", args[0], result)
			if deadline <= 0 {
				return nil
			}
			end := time.Now().Add(deadline)
			if err := g.awaitJobs(cmd.Context(), c, args[0], deadline); err != nil {
				return err
			}
			return g.awaitCalls(cmd.Context(), c, args[0], end)
		}),
	}
	if drain {
		cmd.Long = `Move work off a node. It serves until other nodes have started instances in place of its own.
Then its running calls finish, and it gets no new ones.

The command waits for those calls, and lists any jobs among them. If any are still running at
--deadline, the exit code is 1, and they keep running.`
		cmd.Example += "\n  covey node drain rack-2 --deadline 6h"
		durationFlag(cmd.Flags(), &deadline, "deadline", 15*time.Minute, "how long to wait for the node's calls and jobs, after other nodes have started instances; 0 does not wait for them")
	}
	return cmd
}

// awaitJobs waits until a draining node runs no jobs, and says which it is waiting for.
func (g nodeCommands) awaitJobs(ctx context.Context, c *client.Client, node string, deadline time.Duration) error {
	end := time.Now().Add(deadline)
	jobs, err := jobsOn(ctx, c, node)
	if err != nil {
		return fmt.Errorf("list the jobs on node %s: %w", node, err)
	}
	for _, job := range jobs {
		g.say("waiting up to %v for job %s of %s/%s", deadline, job.ID, job.App, job.Function)
	}
	for len(jobs) > 0 && time.Now().Before(end) {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(min(time.Second, time.Until(end))):
		}
		jobs = slices.DeleteFunc(jobs, func(job wire.Invocation) bool {
			// A new events leader reports a job as waiting until it has heard from its node.
			now, err := c.Invocation(ctx, job.App, job.ID)
			ended := err == nil && (now.Done() || !now.Next.IsZero() || now.Attempts > job.Attempts || now.Node != "" && now.Node != job.Node)
			ended = ended || errors.Is(err, client.ErrNotFound)
			if ended {
				g.say("job %s has ended on this node", job.ID)
			}
			return ended
		})
	}
	if len(jobs) == 0 {
		return nil
	}
	var names []string
	for _, job := range jobs {
		names = append(names, fmt.Sprintf("%s of %s/%s", job.ID, job.App, job.Function))
	}
	return fmt.Errorf("after %v, node %s still runs %s; drain it again to keep waiting, or stop it to have them retried elsewhere",
		deadline, node, strings.Join(names, ", "))
}

// awaitCalls waits until a draining node runs no calls, or is down.
func (g nodeCommands) awaitCalls(ctx context.Context, c *client.Client, node string, end time.Time) error {
	progress := g.progress()
	for {
		nodes, err := c.Nodes(ctx)
		if err != nil {
			return fmt.Errorf("wait for the calls on node %s: %w", node, err)
		}
		at := slices.IndexFunc(nodes, func(n wire.NodeStatus) bool { return n.ID == node || n.Name == node })
		left := "does not respond"
		switch {
		case at < 0 || nodes[at].Error != "" && !nodes[at].Alive:
			g.say("node %s is down", node)
			return nil
		case nodes[at].Error != "":
		case nodes[at].InFlight+nodes[at].Queued == 0:
			g.say("node %s runs no calls", node)
			return nil
		default:
			left = fmt.Sprintf("has running calls: %d", nodes[at].InFlight+nodes[at].Queued)
		}
		if !time.Now().Before(end) {
			return fmt.Errorf("node %s still %s; drain it again to keep waiting", node, left)
		}
		progress("node " + node + " " + left)
		if !backoff.Sleep(ctx, min(500*time.Millisecond, time.Until(end))) {
			return ctx.Err()
		}
	}
}

// progress returns a function that prints a line unless it repeats the last one.
func (g nodeCommands) progress() func(line string) {
	var last string
	return func(line string) {
		if line != last {
			g.say("%s", line)
		}
		last = line
	}
}

// jobsOn returns the running jobs of a node, given by its name or ID.
func jobsOn(ctx context.Context, c *client.Client, node string) (jobs []wire.Invocation, err error) {
	nodes, err := c.Nodes(ctx)
	at := slices.IndexFunc(nodes, func(n wire.NodeStatus) bool { return n.ID == node || n.Name == node })
	if err != nil || at < 0 || nodes[at].Error == "" && nodes[at].Instances+nodes[at].InFlight+nodes[at].Queued == 0 {
		return nil, err
	}
	apps, err := c.Apps(ctx)
	if err != nil {
		return nil, err
	}
	for _, app := range apps {
		found, err := c.Invocations(ctx, wire.InvocationQuery{App: app.Name, Jobs: true, Running: true, Limit: client.All})
		if err != nil {
			return nil, err
		}
		jobs = append(jobs, slices.DeleteFunc(found.Items, func(job wire.Invocation) bool { return job.Node != nodes[at].ID })...)
	}
	return jobs, nil
}

func (g nodeCommands) deleteCommand() *cobra.Command {
	var force, now bool
	cmd := g.destructive(&cobra.Command{
		Use: "delete NODE", Short: "Delete a node from the cluster permanently",
		Long: `Drain a node, wait for its calls, move its blobs and votes to other nodes, and then delete it.
The node exits, and the machine can be switched off. Its ID can never rejoin.

The command can be interrupted. Repeat it to go on, or run "covey node resume" to keep the node.
It refuses if the other voters would have no quorum. If the node is down and may have the only
copy of any code, object or payload, it lists that data and needs --force.

A running node can delay its deletion forever. If you do not trust it, pass --now. Its calls
then fail, and the other nodes replace its blobs from their own copies.`,
		Example: "  covey node delete rack-2\n  covey node delete rack-2 --yes --force   # its disk is gone\n  covey node delete rack-2 --yes --now     # it was stolen",
		Args:    exactly(1, "a node's name or ID"),
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			var last wire.Removal
			progress := g.progress()
			report := func(r wire.Removal) {
				for _, warning := range r.Warnings {
					if !slices.Contains(last.Warnings, warning) {
						g.say("warning: %s", warning)
					}
				}
				last = r
				if !r.Done {
					progress("node " + args[0] + ": " + r.Progress)
				}
			}
			var err error
			if now {
				err = c.ExpelNode(cmd.Context(), args[0], report)
			} else {
				err = c.RemoveNode(cmd.Context(), args[0], force, report)
			}
			if err != nil && stillLeaving(c, args[0]) {
				g.say("the deletion is unfinished; repeat the command, or run `covey node resume %s`", args[0])
			}
			if err != nil {
				return fmt.Errorf("delete node %s: %w", args[0], err)
			}
			g.say("deleted node %s", args[0])
			if g.json() {
				return g.printJSON(last)
			}
			return nil
		}),
	}, "delete node %s, whose ID can never rejoin")
	cmd.Flags().BoolVar(&force, "force", false, "delete an unreachable node even if it may hold the only copy of some data")
	cmd.Flags().BoolVar(&now, "now", false, "delete the node without its cooperation, and do not wait for its calls or its data")
	return cmd
}

// stillLeaving reports whether a node's deletion is known to have begun. It also works after an interrupt.
func stillLeaving(c *client.Client, node string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	nodes, err := c.Nodes(ctx)
	return err == nil && slices.ContainsFunc(nodes, func(n wire.NodeStatus) bool { return (n.ID == node || n.Name == node) && n.Leaving })
}

// doctorCommand is `covey doctor`.
func doctorCommand(sess *session) *cobra.Command {
	return &cobra.Command{
		Use: "doctor", Short: "Check every node and say what to fix",
		Long: `List every check behind "covey status", and also probe the ports between the nodes in
both directions. It needs no quorum. If a check fails, the exit code is 1.`,
		Example: "  covey doctor\n  covey doctor -o json",
		Args:    none,
		RunE: sess.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			findings, err := c.Diagnose(cmd.Context())
			if err != nil {
				return fmt.Errorf("check the nodes: %w", err)
			}
			t := newTable("NODE", "CHECK", "RESULT", "DETAIL")
			failed := 0
			for _, f := range findings {
				t.row(cmp.Or(f.Node, "(cluster)"), f.Check, f.Result, f.Detail)
				if f.Fix != "" {
					t.row(" ", " ", "fix:", f.Fix)
				}
				if f.Result == wire.ResultFailed {
					failed++
				}
			}
			if err := sess.printTable(t, findings); err != nil || failed == 0 {
				return err
			}
			return fmt.Errorf("%d of %d checks failed", failed, len(findings))
		}),
	}
}

// freeSharesCommand is `covey node free-shares`.
func (g nodeCommands) freeSharesCommand() *cobra.Command {
	return &cobra.Command{
		Use: "free-shares NODE", Short: "Give a dead node's shares of maxConcurrency to the others",
		Long: `Give a dead node's shares of maxConcurrency to the others.

The cluster cannot tell a dead machine from one that is cut off and still runs calls, so its shares wait
out each function's timeout. This command ends that wait. Use it only if you know that the machine is off.`,
		Example: "  covey node free-shares rack-2",
		Args:    exactly(1, "a node's name or ID"),
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			functions, err := c.FreeShares(cmd.Context(), args[0])
			if err != nil {
				return fmt.Errorf("free the shares of node %s: %w", args[0], err)
			}
			return g.printLine(functions, "shares freed: %s", cmp.Or(strings.Join(functions, ", "), "none"))
		}),
	}
}
