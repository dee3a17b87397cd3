package node

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// problems ranks what is wrong with the cluster, the most urgent first. s must be complete
// otherwise. The other arguments come from other nodes and servers.
func (n *Node) problems(s *wire.Status, replicas, connections []string, failing []wire.Alert) (all []wire.Alert) {
	// A text has the form "PROBLEM; REMEDY". remedy serves those without one.
	add := func(severity, remedy string, texts ...string) {
		for _, text := range texts {
			a := wire.Alert{Severity: severity, Text: text, Remedy: remedy}
			if problem, own, ok := strings.Cut(text, "; "); ok {
				a.Text, a.Remedy = problem, own
			}
			all = append(all, a)
		}
	}
	view, alive := n.cluster.View(), n.alive()
	var down []string
	for _, m := range view.Members() {
		if m.ID != n.cluster.ID() && !alive[m.ID] {
			down = append(down, m.Name)
		}
	}
	slices.Sort(down)
	if !s.Quorum {
		add(wire.Critical, "start the voters that are down; if they are gone for good, see `covey recover --help`",
			"no quorum: deployed functions keep working, but deploys and other changes fail")
	}
	if err := n.cluster.Halted(); err != nil {
		add(wire.Critical, "see its log", "this node no longer follows the cluster's state: "+err.Error())
	}
	if slices.ContainsFunc(s.Groups, func(g wire.GroupStatus) bool { return g.Leader == "" && g.Name == eventsGroup }) {
		add(wire.Critical, "start the voters that are down", "the events group has no leader: queues, streams, buckets and tables are unavailable")
	}
	if len(down) == 1 {
		add(wire.Critical, "start it, or run `covey node delete "+down[0]+"`", down[0]+" is down")
	} else if len(down) > 1 {
		add(wire.Critical, "start them, or see `covey nodes`", fmt.Sprintf("%d nodes are down: %.200s", len(down), strings.Join(down, ", ")))
	}
	all = append(all, failing...)
	add(wire.Critical, "run `covey doctor`", replicas...)
	add(wire.Critical, "see `covey connection list`", connections...)
	for _, g := range s.Groups {
		if g.Healthy < g.Voters && (g.Leader != "" || g.Name != eventsGroup) {
			add(wire.Warning, "see `covey nodes`", fmt.Sprintf("only %d of the %s group's %d voters are healthy", g.Healthy, g.Name, g.Voters))
		}
	}
	add(wire.Warning, "see `covey domain list`", n.domains.certificates.Warnings(n.domains.acme != nil)...)
	if off := n.cluster.ClockOffset(); off.Abs() > clockWarning {
		add(wire.Warning, "enable NTP", fmt.Sprintf("this node's clock differs from the others' by %v", off.Round(time.Millisecond)))
	}
	switch nodes := s.Voters + s.Standbys + s.Observers; {
	case s.Voters == 1 && nodes > 2:
		add(wire.Warning, "if this lasts, run `covey doctor`", "only one voter: the other nodes are catching up or unreachable")
	case s.Voters == 1 && nodes == 2:
		add(wire.Warning, "run at least three nodes", "only one voter: losing its disk loses the cluster's state")
	}
	add(wire.Warning, "run the node as root", networkWarnings(view)...)
	add(wire.Warning, "run `covey doctor`", n.sandboxWarnings()...)
	return all
}
