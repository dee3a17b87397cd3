package node

import (
	"context"
	"time"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/netpolicy"
	"github.com/covey-dev/covey/internal/wake"
	"github.com/covey-dev/covey/node/invoke"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/scheduler"
)

// watchFleet updates the scheduler, executor and dispatcher after each change to the
// state or the peers.
func (n *Node) watchFleet(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-n.cluster.Ready():
	}
	select {
	case <-ctx.Done():
		return nil
	case <-n.cluster.Met():
	case <-time.After(meetTimeout):
	}
	n.applyFleet(n.cluster.View())
	close(n.ready)

	late := time.NewTicker(drainSweepInterval)
	defer late.Stop()
	for {
		changed := n.cluster.Changed() // before View, so that no change is missed
		view := n.cluster.View()
		n.applyFleet(view)
		var again <-chan time.Time
		if n.cluster.Draining(n.cluster.ID()) {
			again = late.C
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-n.changed:
		case <-again:
		}
	}
}

// meetTimeout is how long a starting node waits to hear from the others. Until it has, it would take
// them for dead, and start its own instances of the functions that are warm there.
const meetTimeout = 2 * time.Second

// drainSweepInterval is how often a draining node stops instances that late calls have
// started.
const drainSweepInterval = time.Second

func (n *Node) applyFleet(view *state.View) {
	members := view.Members()
	nodes := make([]scheduler.Node, 0, len(members))
	for _, m := range members {
		// A stopping node stays usable to itself, because it may be the only one for a nested call.
		nodes = append(nodes, scheduler.Node{Member: m, Usable: m.ID == n.cluster.ID() || n.cluster.Alive(m.ID) && !n.cluster.Draining(m.ID)})
	}
	n.sched.SetNodes(nodes)
	n.link.Keep(func(node state.NodeID) bool { return view.Member(node) != nil })
	n.exec.Reconcile(n.specs(view))
	n.exec.UpdateNetwork(func(spec *executor.Spec) netpolicy.Policy {
		app := state.AppName(spec.App)
		if view.App(app) == nil { // deleting an app must not lift its ceiling
			return spec.Network
		}
		return view.NetworkPolicy(app, spec.Source.Config)
	})
	n.path.DrainConnections()
	n.dispatch.Pause(n.retirer.Follow(view))
}

// specs returns the versions that may run here. A drained node has none, so its instances stop
// after their last call. A stopping node keeps them for nested calls, until it drains the executor.
func (n *Node) specs(view *state.View) []executor.Spec {
	var specs []executor.Spec
	if self := view.Member(n.cluster.ID()); self == nil || self.Draining {
		return nil
	}
	for _, f := range view.StoredFunctions("") {
		for _, ver := range f.Versions {
			for _, pool := range invoke.Pools(ver) {
				if spec, ok := invoke.SpecOn(view, n.cluster.ID(), pool); ok {
					specs = append(specs, spec)
				}
			}
		}
	}
	return specs
}

// onPeers is called by the cluster after any peer changed.
func (n *Node) onPeers(peers []cluster.Peer) {
	for _, p := range peers {
		if p.Alive && !p.Draining {
			n.link.Wake(p.ID) // a node that has restarted may soon hold a function's only share
		}
	}
	wake.Up(n.changed)
	n.planner.Wake()
	n.blobs.FollowPeers(peers)
}

// onWarm is called by the cluster, once it runs, when another node's set of warm
// versions changes.
func (n *Node) onWarm(node state.NodeID, version uint64, warm bool) {
	n.sched.SetWarm(node, version, warm)
}

// announceWarm is called by the executor when a version becomes warm or cold.
func (n *Node) announceWarm(key executor.Key, warm bool) {
	n.cluster.AnnounceWarm(versionKey(key).Hash(), warm)
}

func versionKey(key executor.Key) state.VersionKey {
	return state.VersionKey{App: state.AppName(key.App), Function: state.FunctionName(key.Function), Number: state.VersionNumber(key.Version)}
}

// metered adds a finished call to this node's usage.
func (n *Node) metered(u plugins.Usage) {
	n.meter.Add(u, n.cfg.Clock.Now())
}

// serveLink is the peer link's handler. The link is created before the path that it calls.
func (n *Node) serveLink(ctx context.Context, from state.NodeID, call *plugins.Call) (*plugins.Result, error) {
	return n.path.Serve(ctx, from, call)
}
