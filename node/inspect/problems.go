package inspect

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/broker"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/backup"
	"github.com/covey-dev/covey/node/client/wire"
)

// seeLog is the remedy of last resort.
const seeLog = "see the node's log"

// alerts converts the errors that are not nil. fallback is the remedy of those that have none.
func alerts(severity, fallback string, errs ...error) (all []wire.Alert) {
	for _, err := range errs {
		if err != nil {
			problem, remedy := errdefs.Explain(err, fallback)
			all = append(all, wire.Alert{Severity: severity, Text: problem, Remedy: remedy})
		}
	}
	return all
}

// problems ranks what is wrong with the cluster, the most urgent first. s must be complete
// otherwise. reported comes from other nodes and servers.
func (in *Inspector) problems(s *wire.Status, reported []wire.Alert) (all []wire.Alert) {
	add := func(severity, remedy string, texts ...string) {
		for _, text := range texts {
			all = append(all, wire.Alert{Severity: severity, Text: text, Remedy: remedy})
		}
	}
	view := in.cluster.View()
	var down []string
	for _, m := range view.Members() {
		if !in.cluster.Alive(m.ID) {
			down = append(down, string(m.ID))
		}
	}
	down = view.NodeNames(down)
	restart, orRecover := "start the voters that are down", "; if they were replaced while this node was down, restart it with --rejoin; if they are gone for good, see `covey recover --help`"
	if len(down) == 0 {
		restart, orRecover = "no node is known to be down, so run `covey doctor` and look for a broken link or disk", ""
	}
	if !s.Quorum {
		add(wire.Critical, restart+orRecover, "no quorum: deployed functions keep working, but deploys and other changes fail")
	}
	if err := in.cluster.Halted(); err != nil {
		add(wire.Critical, "see its log", "this node no longer follows the cluster's state: "+err.Error())
	}
	if slices.ContainsFunc(s.Groups, func(g wire.GroupStatus) bool { return g.Leader == "" && g.Name == broker.GroupName }) {
		add(wire.Critical, restart, "the events group has no leader: queues, streams, buckets and tables are unavailable")
	}
	if len(down) == 1 {
		add(wire.Critical, "start it, or run `covey node delete "+down[0]+"`", down[0]+" is down")
	} else if len(down) > 1 {
		add(wire.Critical, "start them, or see `covey nodes`", fmt.Sprintf("%d nodes are down: %.200s", len(down), strings.Join(down, ", ")))
	}
	all = append(all, reported...)
	for _, g := range s.Groups {
		if g.Healthy < g.Voters && (g.Leader != "" || g.Name != broker.GroupName) {
			add(wire.Warning, "see `covey nodes`", fmt.Sprintf("only %d of the %s group's %d voters are healthy", g.Healthy, g.Name, g.Voters))
		}
	}
	all = append(all, alerts(wire.Warning, "see `covey domain list`", in.cfg.Certificates.Warnings(in.cfg.ACME)...)...)
	if view.RotatingCA() {
		add(wire.Warning, "update the clients, then run `covey ca rotate --finish`", "the rotation of the CA that began on "+
			time.UnixMilli(view.Authority().GetChangedUnixMs()).UTC().Format(time.DateOnly)+" is unfinished, so the old CA still works")
	}
	all = append(all, tokenProblems(view.Tokens(), in.cluster.Clock().Now())...)
	all = append(all, backup.Problems(view, in.cluster.Clock().Now())...)
	if off := in.cluster.ClockOffset(); off.Abs() > clockWarning {
		add(wire.Warning, "enable NTP", fmt.Sprintf("this node's clock differs from the others' by %v", off.Round(time.Millisecond)))
	}
	members := view.Members()
	nodes := len(slices.DeleteFunc(slices.Clone(members), func(m *state.Member) bool { return m.NeverVote }))
	for _, m := range members {
		if m.NeverVote && (m.Role == clusterpb.Role_ROLE_VOTER || m.EventsVoter) {
			add(wire.Warning, "if this lasts, join a node that can take its vote", m.Name+" is barred from voting, but still votes")
		}
	}
	switch {
	case s.Voters == 1 && nodes <= 2 && nodes < len(members):
		add(wire.Warning, "run at least three nodes that may vote", "only one voter: losing its disk loses the cluster's state")
	case s.Voters == 1 && nodes > 2:
		add(wire.Warning, "if this lasts, run `covey doctor`", "only one voter: the other nodes are catching up or unreachable")
	case s.Voters == 1 && nodes == 2:
		add(wire.Warning, "run at least three nodes", "only one voter: losing its disk loses the cluster's state")
	}
	if nodes < s.ChosenVoters {
		add(wire.Warning, "add nodes, or run `covey node voters auto`", fmt.Sprintf("%d voters were chosen, but the cluster has only %d nodes that may vote", s.ChosenVoters, nodes))
	}
	for _, m := range members {
		if m.Network != clusterpb.NetworkMode_NETWORK_MODE_ENFORCED {
			add(wire.Warning, "run the node as root", m.Name+" "+NetworkWarning(m.Network))
		}
	}
	add(wire.Warning, "run `covey doctor`", in.sandboxWarnings()...)
	return all
}

// missingKeys returns an error if this node leads without the cluster's keys, as after a recovery on a standby.
func (in *Inspector) missingKeys() error {
	if !in.cluster.IsLeader() || in.cluster.Authority().CanSign() {
		return nil
	}
	return errdefs.WithRemedy(errors.New("it lacks the cluster's keys, so it can neither open secrets nor admit nodes"),
		"copy keys/ca.key and keys/kek from a former voter and restart it, or restore a backup into a new cluster")
}

// ignoredFlags returns an error if this node was started with other labels than it joined with, or
// with a bar on voting that the cluster does not have.
func (in *Inspector) ignoredFlags() error {
	self := in.cluster.View().Member(in.cluster.ID())
	if self == nil {
		return nil
	}
	var flags string
	for _, name := range slices.Sorted(maps.Keys(in.cfg.Labels)) {
		if value, ok := self.Labels[name]; !ok || value != in.cfg.Labels[name] {
			flags += " --node-label " + name + "=" + in.cfg.Labels[name]
		}
	}
	if in.cfg.NeverVote && !self.NeverVote {
		flags += " --never-vote"
	}
	if flags == "" {
		return nil
	}
	return errdefs.WithRemedy(fmt.Errorf("it ignores%s, because only an admin can change that after the join", flags),
		"run `covey node update "+self.Name+flags+"`, or correct the node's configuration")
}

// nodeProblems names the nodes that report each problem. An outage gives all of them the same one.
func nodeProblems(nodes []query.Result[nodeStatus]) (all []wire.Alert) {
	names := map[wire.Alert][]string{}
	for _, r := range nodes {
		for _, a := range r.Reply.Problems {
			names[a] = append(names[a], r.Member.Name)
		}
	}
	for a, names := range names {
		a.Text = fmt.Sprintf("%.200s: %s", strings.Join(slices.Sorted(slices.Values(names)), ", "), a.Text)
		all = append(all, a)
	}
	slices.SortFunc(all, func(a, b wire.Alert) int { return strings.Compare(a.Text, b.Text) })
	return all
}

// connectionProblems describes the connections that are paused or do not work, and what cannot use them.
func (in *Inspector) connectionProblems(ctx context.Context) (all []wire.Alert) {
	for _, s := range in.cfg.Connections.Statuses(ctx, "") {
		all = append(all, alerts(wire.Critical, "see `covey connection list`", s.Problems()...)...)
	}
	paused := map[bool][]string{} // by whether a restore did it
	for _, c := range state.List[*clusterpb.Connection](in.cluster.View(), "") {
		if c.GetPaused() {
			paused[c.GetRestored()] = append(paused[c.GetRestored()], c.GetApp()+"/"+c.GetName())
		}
	}
	if names := paused[true]; names != nil {
		all = append(all, backup.PausedConnections(names))
	}
	if names := paused[false]; names != nil {
		text := fmt.Sprintf("connections are paused, so their events wait: %.500s", strings.Join(names, ", "))
		all = append(all, wire.Alert{Severity: wire.Warning, Text: text, Remedy: "run `covey connection resume NAME`"})
	}
	return all
}

// NetworkWarning completes a sentence about a node that does not enforce network rules.
func NetworkWarning(mode clusterpb.NetworkMode) string {
	if mode == clusterpb.NetworkMode_NETWORK_MODE_UNRESTRICTED {
		return "cannot enforce network rules: with --unrestricted-network it runs only functions that have the default network, and they can reach all that it can"
	}
	return "cannot enforce network rules and runs no functions: --unrestricted-network lets it run those that have the default network, without restrictions"
}
