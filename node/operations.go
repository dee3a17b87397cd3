package node

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/node/api/management"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/invoke"
	"github.com/covey-dev/covey/node/nodepb"
	"github.com/covey-dev/covey/plugins"
)

// clockWarning is the clock skew that triggers a warning.
const clockWarning = 500 * time.Millisecond

// operations implements management.Operations.
type operations struct{ node *Node }

var _ management.Operations = operations{}

// Nodes implements management.Operations.
func (o operations) Nodes(ctx context.Context) []wire.NodeStatus {
	n := o.node
	members := n.cluster.View().Members()
	leader, alive := n.cluster.Leader(), n.alive()
	var mu sync.Mutex // guards answers
	answers := map[state.NodeID]*nodepb.StatusReply{}
	n.ask(ctx, func(ctx context.Context, m *state.Member, q peerClient) error {
		reply, err := q.Status(ctx, &nodepb.StatusRequest{})
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		answers[m.ID] = reply
		return nil
	})
	out := make([]wire.NodeStatus, 0, len(members))
	for _, m := range members {
		s := memberStatus(m)
		s.Leader = m.ID == leader
		s.Alive = m.ID == n.cluster.ID() || alive[m.ID]
		if reply := answers[m.ID]; reply != nil {
			addStatus(&s, reply)
		} else {
			s.Error = "did not respond"
		}
		switch answered := s.Error == ""; {
		case s.Alive && !answered:
			s.Warnings = append(s.Warnings, "its peer port "+m.PeerAddress+" does not answer; run `covey doctor`")
		case answered && !s.Alive:
			s.Warnings = append(s.Warnings, "its gossip port "+m.GossipAddress+" does not answer; run `covey doctor`")
		}
		out = append(out, s)
	}
	slices.SortFunc(out, func(a, b wire.NodeStatus) int { return strings.Compare(a.Name+a.ID, b.Name+b.ID) })
	return out
}

// memberStatus returns the part of a node's status that is in the replicated state.
func memberStatus(m *state.Member) wire.NodeStatus {
	return wire.NodeStatus{
		ID: string(m.ID), Name: m.Name, Role: roleName(m.Role), Draining: m.Draining,
		API: m.APIAddress, Peer: m.PeerAddress, Gossip: m.GossipAddress, OS: m.OS, Arch: m.Arch, CPUs: m.CPUs,
		Runtimes: m.Runtimes, Sandbox: sandbox.Level(m.SandboxLevel).String(), MemoryBytes: int64(m.MemoryBytes), Joined: m.Joined,
		Labels: m.Labels, Network: strings.ToLower(strings.TrimPrefix(m.Network.String(), "NETWORK_MODE_")),
	}
}

func roleName(r clusterpb.Role) string {
	return strings.ToLower(strings.TrimPrefix(r.String(), "ROLE_"))
}

// addStatus adds the figures that the node reported itself.
func addStatus(s *wire.NodeStatus, reply *nodepb.StatusReply) {
	s.Instances, s.InFlight, s.Queued = int(reply.GetInstances()), int(reply.GetInFlight()), int(reply.GetQueued())
	s.MemoryUsedBytes, s.MemoryBudgetBytes = reply.GetMemoryUsedBytes(), reply.GetMemoryBudgetBytes()
	s.Index, s.Build, s.Warnings = reply.GetStateIndex(), reply.GetBuildVersion(), reply.GetSandboxWarnings()
	for _, f := range reply.GetFunctions() {
		s.Functions = append(s.Functions, wire.Load{
			App: f.GetApp(), Function: f.GetFunction(), Version: f.GetVersion(), Instances: int(f.GetInstances()),
			Starting: int(f.GetStarting()), InFlight: int(f.GetInFlight()), Queued: int(f.GetQueued()), Problem: f.GetProblem(),
		})
	}
}

// Status implements management.Operations.
func (o operations) Status(ctx context.Context) wire.Status {
	n := o.node
	view := n.cluster.View()
	s := wire.Status{
		ClusterID: string(n.cluster.ClusterID()), Node: string(n.cluster.ID()), Name: n.cfg.Name,
		Leader: string(n.cluster.Leader()), Index: uint64(view.Index()), FeatureLevel: view.FeatureLevel(),
		Apps: len(view.Apps()), Functions: len(view.Functions("")), Build: n.cfg.Build, Started: n.started,
	}
	alive := n.alive()
	for _, m := range view.Members() {
		switch m.Role {
		case clusterpb.Role_ROLE_VOTER:
			s.Voters++
		case clusterpb.Role_ROLE_STANDBY:
			s.Standbys++
		default:
			s.Observers++
		}
		if m.ID == n.cluster.ID() || alive[m.ID] {
			s.Alive++
		}
		if m.ID == n.cluster.ID() {
			s.Role = roleName(m.Role)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var replicas, connections []string
	var failing []wire.Alert
	var asking sync.WaitGroup
	asking.Go(func() { s.Groups, s.FaultTolerance = n.quorums(ctx) })
	var replies map[*state.Member]*nodepb.StatusReply
	asking.Go(func() { replies, replicas = n.clusterProblems(ctx) })
	asking.Go(func() { connections = n.connectionProblems(ctx) })
	asking.Go(func() { failing = n.failingVersions(ctx) })
	_, err := n.cluster.Consistent(ctx)
	asking.Wait()
	s.Quorum = err == nil
	var storage []wire.Alert
	s.BlobStore, storage = n.summarizeBlobStore(replies)
	s.Problems = n.problems(&s, replicas, connections, append(storage, failing...))
	slices.SortStableFunc(s.Problems, func(a, b wire.Alert) int { return strings.Compare(a.Severity, b.Severity) }) // critical first
	for _, p := range s.Problems {
		s.Warnings = append(s.Warnings, p.String())
	}
	return s
}

func (n *Node) sandboxWarnings() []string {
	return append(n.sandbox.Describe().Warnings, n.runtimes.Warnings()...)
}

// Drain implements management.Operations.
func (o operations) Drain(ctx context.Context, node state.NodeID, on bool) error {
	return controlError(o.node.cluster.SetDraining(ctx, node, on))
}

// Remove implements management.Operations.
func (o operations) Remove(ctx context.Context, node state.NodeID) error {
	return controlError(o.node.cluster.RemoveMember(ctx, node))
}

// Explain implements management.Operations.
func (o operations) Explain(ctx context.Context, app, requestID string) (*invoke.Record, error) {
	var mu sync.Mutex // guards found
	var found *invoke.Record
	o.node.ask(ctx, func(ctx context.Context, _ *state.Member, q peerClient) error {
		reply, err := q.Explain(ctx, &nodepb.ExplainRequest{App: app, RequestId: requestID})
		if err != nil || !reply.GetFound() {
			return err
		}
		var r invoke.Record
		if err := json.Unmarshal(reply.GetRecord(), &r); err != nil {
			return fmt.Errorf("decode record: %w", err)
		}
		mu.Lock()
		defer mu.Unlock()
		// A client that retried on another node left two records. The later one has the
		// outcome.
		if found == nil || r.Start.After(found.Start) {
			found = &r
		}
		return nil
	})
	if found == nil {
		return nil, fmt.Errorf("%w: no node has a record of request %s; each keeps the last %d", plugins.ErrNotFound, requestID, recordsKept)
	}
	return found, nil
}

// JoinToken implements management.Operations.
func (o operations) JoinToken(ctx context.Context, ttl time.Duration, uses int) (string, error) {
	token, err := o.node.cluster.CreateJoinToken(ctx, ttl, uses)
	return token, controlError(err)
}

// Ready implements management.Operations.
func (o operations) Ready(context.Context) []wire.Check {
	n := o.node
	checks := []wire.Check{{Name: "draining", OK: !n.draining.Load(), Detail: "this node accepts new work"}}
	if n.draining.Load() {
		checks[0].Detail = "this node is stopping"
	}
	member := n.cluster.View().Member(n.cluster.ID())
	checks = append(checks, wire.Check{Name: "member", OK: member != nil, Detail: "this node is a member of the cluster"})
	if member != nil && member.Draining {
		checks[0] = wire.Check{Name: "draining", OK: false, Detail: "an operator has drained this node"}
	}
	halted := wire.Check{Name: "state", OK: n.cluster.Halted() == nil, Detail: "this node follows the cluster's state"}
	if err := n.cluster.Halted(); err != nil {
		halted.Detail = err.Error()
	}
	// This check never fails, because deployed functions work without a quorum.
	leader := wire.Check{Name: "leader", OK: true, Detail: "control writes are possible"}
	if n.cluster.Leader() == "" {
		leader.Detail = "no leader: deployed functions keep working, but changes fail"
	}
	return append(checks, halted, n.replicaCheck(), leader)
}

// Backup implements management.Operations.
func (o operations) Backup(ctx context.Context, w io.Writer, recipients []string) error {
	return o.node.backup(ctx, w, recipients)
}
