package inspect

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/node/backup"
	"github.com/covey-dev/covey/node/client/wire"
)

// clockWarning is the clock skew that triggers a warning.
const clockWarning = 500 * time.Millisecond

// Nodes returns every member by name, with live figures from the reachable ones.
func (in *Inspector) Nodes(ctx context.Context) []wire.NodeStatus {
	out := []wire.NodeStatus{}
	for _, r := range in.status.All(ctx, padding()) {
		m, s := r.Member, memberStatus(r.Member)
		s.Leader, s.Alive = m.ID == in.cluster.Leader(), in.cluster.Alive(m.ID)
		if r.Err == nil {
			r.Reply.addTo(&s)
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
		ID: string(m.ID), Name: m.Name, Role: roleName(m.Role), NeverVote: m.NeverVote, Draining: m.Draining, Leaving: m.Leaving,
		API: m.APIAddress, Peer: m.PeerAddress, Gossip: m.GossipAddress, OS: m.OS, Arch: m.Arch, CPUs: m.CPUs,
		Runtimes: m.Runtimes, Sandbox: sandbox.Level(m.SandboxLevel).String(), MemoryBytes: int64(m.MemoryBytes), Joined: m.Joined,
		Labels: m.Labels, Network: strings.ToLower(strings.TrimPrefix(m.Network.String(), "NETWORK_MODE_")),
	}
}

func roleName(r clusterpb.Role) string {
	return strings.ToLower(strings.TrimPrefix(r.String(), "ROLE_"))
}

// nodeStatus is what a node reports about itself.
type nodeStatus struct {
	Instances, InFlight, Queued int
	Memory                      executor.MemoryUse
	Index                       uint64
	Build                       string
	Functions                   []wire.Load
	SandboxWarnings             []string
	// Problems concern its replicas of the Raft groups, the S3 store, and what it has run out of.
	Problems []wire.Alert
	// Padding is a copy of the request.
	Padding string
	// BlobStore is nil unless the cluster has an S3 store.
	BlobStore *wire.BlobStoreStatus
}

// addTo copies the figures that the node reported itself.
func (own nodeStatus) addTo(s *wire.NodeStatus) {
	s.Instances, s.InFlight, s.Queued, s.Functions = own.Instances, own.InFlight, own.Queued, own.Functions
	s.MemoryUsedBytes, s.MemoryExpectedBytes, s.MemoryLimitBytes = own.Memory.Used, own.Memory.Expected, own.Memory.Limit
	s.Index, s.Build, s.Warnings = own.Index, own.Build, own.SandboxWarnings
}

// ownStatus returns this node's live figures.
func (in *Inspector) ownStatus() nodeStatus {
	s := nodeStatus{
		Memory: in.cfg.Executor.Memory(), Index: uint64(in.cluster.View().Index()), Build: in.cfg.Build,
		SandboxWarnings: in.sandboxWarnings(), Problems: in.replicaProblems(),
	}
	if store := in.cfg.Blobs.Status(); store != nil {
		s.BlobStore = &wire.BlobStoreStatus{CachedBytes: store.Bytes, Pending: store.Pending, PendingBytes: store.PendingBytes}
		s.Problems = slices.Concat(s.Problems, alerts(wire.Critical, seeLog, store.Err), alerts(wire.Warning, seeLog, store.Conflict))
	}
	s.Problems = append(s.Problems, alerts(wire.Warning, seeLog, in.cfg.Executor.Shortages()...)...)
	s.Problems = append(s.Problems, alerts(wire.Warning, seeLog, in.cfg.Blobs.IgnoredFlag(), in.ignoredFlags())...)
	s.Problems = append(s.Problems, alerts(wire.Critical, seeLog, in.missingKeys())...)
	at := map[executor.Key]int{}
	of := func(key executor.Key) *wire.Load {
		if _, ok := at[key]; !ok {
			load := in.cfg.Executor.Load(key)
			at[key], s.Functions = len(s.Functions), append(s.Functions, wire.Load{
				App: key.App, Function: key.Function, Version: key.Version,
				Instances: load.Instances, Starting: load.Starting, InFlight: load.InFlight, Queued: load.Queued,
			})
			s.Instances, s.InFlight, s.Queued = s.Instances+load.Instances, s.InFlight+load.InFlight, s.Queued+load.Queued
		}
		return &s.Functions[at[key]]
	}
	for _, instance := range in.cfg.Executor.Instances() {
		of(instance.Key)
	}
	for _, f := range in.cfg.Executor.Failing() {
		of(f.Key).Problem = fmt.Sprintf("exited %d times in a row: %s", f.Failures, f.Reason)
	}
	return s
}

// Status summarizes the cluster as this node sees it.
func (in *Inspector) Status(ctx context.Context) wire.Status {
	view := in.cluster.View()
	s := wire.Status{
		ClusterID: string(in.cluster.ClusterID()), Node: string(in.cluster.ID()), Name: in.cfg.Name,
		Leader: string(in.cluster.Leader()), Index: uint64(view.Index()), FeatureLevel: view.FeatureLevel(),
		Apps: len(view.Apps()), Functions: len(view.Functions("")), Build: in.cfg.Build, Started: in.started, ChosenVoters: view.Voters(),
		LastBackup: backup.LastGood(view, in.cluster.Clock().Now()),
	}
	for _, m := range view.Members() {
		switch m.Role {
		case clusterpb.Role_ROLE_VOTER:
			s.Voters++
		case clusterpb.Role_ROLE_STANDBY:
			s.Standbys++
		default:
			s.Observers++
		}
		if in.cluster.Alive(m.ID) {
			s.Alive++
		}
		if m.ID == in.cluster.ID() {
			s.Role = roleName(m.Role)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, query.Timeout)
	defer cancel()
	var nodes []query.Result[nodeStatus]
	var connections, failing, stalled []wire.Alert
	var asking sync.WaitGroup
	asking.Go(func() { in.quorums(ctx, &s) })
	asking.Go(func() { nodes = in.status.Live(ctx, padding()) })
	var blobs copies
	asking.Go(func() { blobs = in.copies(ctx) })
	asking.Go(func() { connections = in.connectionProblems(ctx) })
	asking.Go(func() { failing = in.failingVersions(ctx) })
	asking.Go(func() { stalled, s.Notes = in.executionProblems(ctx) })
	_, err := in.cluster.Consistent(ctx)
	asking.Wait()
	s.Quorum, s.BlobStore = err == nil, in.sumBlobStore(nodes)
	s.Problems = in.problems(&s, slices.Concat(blobs.addTo(&s, view), in.silentNodes(nodes), nodeProblems(nodes), failing, connections, stalled))
	slices.SortStableFunc(s.Problems, func(a, b wire.Alert) int { return strings.Compare(a.Severity, b.Severity) }) // critical first
	for _, p := range s.Problems {
		s.Warnings = append(s.Warnings, p.String())
	}
	return s
}

// sumBlobStore adds up the nodes' figures. It returns nil if blobs are on the nodes' disks.
func (in *Inspector) sumBlobStore(nodes []query.Result[nodeStatus]) *wire.BlobStoreStatus {
	own := in.cfg.Blobs.Status()
	if own == nil {
		return nil
	}
	sum := &wire.BlobStoreStatus{URL: own.URL}
	for _, r := range nodes {
		if s := r.Reply.BlobStore; s == nil {
			sum.Unreported++
		} else {
			sum.CachedBytes, sum.Pending, sum.PendingBytes = sum.CachedBytes+s.CachedBytes, sum.Pending+s.Pending, sum.PendingBytes+s.PendingBytes
		}
	}
	return sum
}

func (in *Inspector) sandboxWarnings() []string {
	return append(in.cfg.Sandbox.Describe().Warnings, in.cfg.Runtimes.Warnings()...)
}

// Ready returns this node's readiness checks. It does not use the network.
func (in *Inspector) Ready(context.Context) []wire.Check {
	checks := []wire.Check{{Name: "draining", OK: !in.cluster.Stopping(in.cluster.ID()), Detail: "this node accepts new work"}}
	if in.cluster.Stopping(in.cluster.ID()) {
		checks[0].Detail = "this node is stopping"
	}
	member := in.cluster.View().Member(in.cluster.ID())
	checks = append(checks, wire.Check{Name: "member", OK: member != nil, Detail: "this node is a member of the cluster"})
	if member != nil && member.Draining {
		checks[0] = wire.Check{Name: "draining", OK: false, Detail: "an operator has drained this node"}
	}
	halted := wire.Check{Name: "state", OK: in.cluster.Halted() == nil, Detail: "this node follows the cluster's state"}
	if err := in.cluster.Halted(); err != nil {
		halted.Detail = err.Error()
	}
	// This check never fails, because deployed functions work without a quorum.
	leader := wire.Check{Name: "leader", OK: true, Detail: "control writes are possible"}
	if in.cluster.Leader() == "" {
		leader.Detail = "no leader: deployed functions keep working, but changes fail"
	}
	replicas := wire.Check{Name: "replicas", OK: true, Detail: "this node's state matches the voters'"}
	if err := in.mismatch(); err != nil {
		replicas.OK, replicas.Detail = false, err.Error()
	}
	return append(checks, halted, replicas, leader)
}
