package deploy

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/invoke"
)

// warmRequest asks a node for instances of a version. The node's share caps their number.
type warmRequest struct {
	Key       state.VersionKey
	Instances int
}

// warmHere starts instances of a version on this node, and reports their progress without waiting.
// An unknown version is not a failure, because the caller polls until this node has caught up.
func (s *Instances) warmHere(_ context.Context, req warmRequest) (wire.WarmNode, error) {
	view := s.Cluster.View()
	reply := wire.WarmNode{Wanted: req.Instances}
	ver := view.Version(req.Key)
	if ver == nil {
		reply.Problem = "does not know the version yet"
		return reply, nil
	}
	spec, ok := invoke.SpecOn(view, s.Cluster.ID(), ver)
	if !ok {
		reply.Problem = "may not run it now"
		return reply, nil
	}
	if spec.Max > 0 {
		reply.Wanted = min(reply.Wanted, spec.Max)
	}
	if err := s.Executor.Warm(&spec, reply.Wanted); err != nil {
		reply.Problem = err.Error()
		return reply, nil
	}
	load := s.Executor.Load(spec.Key)
	reply.Ready, reply.Starting = load.Instances, load.Starting
	for _, f := range s.Executor.Failing() {
		if f.Key == spec.Key && load.Instances < reply.Wanted {
			reply.Problem = f.Reason
			reply.Failed = load.Starting == 0 && !f.Until.IsZero() // the version is in backoff
		}
	}
	return reply, nil
}

// warmTimeout bounds one round of requests. None of them waits for a start.
const warmTimeout = 5 * time.Second

// Warm starts instances of a version on the nodes where the versions in like are warm. It reports
// progress without waiting.
func (s *Instances) Warm(ctx context.Context, ver *state.Version, like []state.VersionNumber, in wire.WarmRequest) wire.WarmReport {
	plan := in.Nodes
	if len(plan) == 0 {
		plan = s.warmPlan(ctx, ver, like, in.Instances)
	}
	report := wire.WarmReport{Version: uint64(ver.Key.Number), Ready: len(plan) > 0, Nodes: make([]wire.WarmNode, len(plan))}
	var asked sync.WaitGroup
	for i, at := range plan {
		asked.Go(func() { report.Nodes[i] = s.warmOn(ctx, ver.Key, at) })
	}
	asked.Wait()
	for _, at := range report.Nodes {
		report.Ready = report.Ready && at.Ready >= at.Wanted
		report.Failed = report.Failed || at.Failed
	}
	return report
}

// warmPlan chooses the nodes on which to warm up a version: as many as the outgoing
// versions are warm on, and at least one. It prefers those same nodes and fills up from
// the hash ring. By default, each node gets as many instances as it has of the outgoing
// versions.
func (s *Instances) warmPlan(ctx context.Context, ver *state.Version, like []state.VersionNumber, instances int) []wire.WarmNode {
	view := s.Cluster.View()
	has := map[state.NodeID]int{}
	for _, node := range s.Nodes(ctx) {
		for _, f := range node.Functions {
			if f.App == string(ver.Key.App) && f.Function == string(ver.Key.Function) && f.Instances > 0 &&
				slices.Contains(like, state.VersionNumber(f.Version)) {
				has[state.NodeID(node.ID)] += f.Instances
			}
		}
	}
	runners := s.Scheduler.Runners(ver, view.Assignment(ver.Key))
	// A stable sort keeps the ring's order among nodes without instances.
	slices.SortStableFunc(runners, func(a, b state.NodeID) int { return cmp.Compare(has[b], has[a]) })
	var plan []wire.WarmNode
	for _, id := range runners[:min(len(runners), max(len(has), 1))] {
		at := wire.WarmNode{Node: string(id), Wanted: instances}
		if at.Wanted == 0 {
			at.Wanted = max(has[id], 1)
		}
		plan = append(plan, at)
	}
	return plan
}

// warmOn asks one node to start instances and returns its progress.
func (s *Instances) warmOn(ctx context.Context, key state.VersionKey, at wire.WarmNode) wire.WarmNode {
	out := wire.WarmNode{Node: at.Node, Wanted: at.Wanted}
	id := state.NodeID(at.Node)
	m := s.Cluster.View().Member(id)
	if m == nil {
		out.Problem, out.Failed = "is no longer a member", true
		return out
	}
	out.Name = m.Name
	reply, err := s.warm.Ask(ctx, id, warmRequest{key, at.Wanted})
	if err != nil {
		s.Logger.Debug().Str("peer", at.Node).Err(err).Msg("node did not warm up")
		out.Problem = "did not respond"
		return out
	}
	reply.Node, reply.Name = out.Node, out.Name
	return reply
}
