package node

import (
	"cmp"
	"context"
	"iter"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/invoke"
	"github.com/covey-dev/covey/node/nodepb"
)

// report combines the latest replies of all nodes.
func (w *topWatch) report() wire.Top {
	n := w.node
	view, alive, leader := n.cluster.View(), n.alive(), n.cluster.Leader()
	out := wire.Top{
		Time: n.cfg.Clock.Now(), WindowMS: w.window.Milliseconds(), ClusterID: string(n.cluster.ClusterID()),
		Nodes: []wire.TopNode{}, Functions: []wire.TopFunction{},
	}
	functions := map[state.VersionKey]*topSum{}
	for _, m := range view.Members() {
		if m.ID == leader {
			out.Leader = m.Name
		}
		node := wire.TopNode{
			ID: string(m.ID), Name: m.Name, Role: roleName(m.Role), Leader: m.ID == leader,
			Alive: m.ID == n.cluster.ID() || alive[m.ID], Draining: m.Draining,
		}
		if node.Alive {
			out.Alive++
		}
		if seen := w.nodes[m.ID]; seen == nil || !seen.answered {
			node.Error = "did not respond"
		} else {
			seen.describe(&node)
			seen.addTo(functions)
		}
		out.CallsPerSecond += node.CallsPerSecond
		out.InFlight += node.InFlight
		out.Queued += node.Queued
		out.Nodes = append(out.Nodes, node)
	}
	slices.SortFunc(out.Nodes, func(a, b wire.TopNode) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	for _, node := range out.Nodes {
		if node.Error != "" {
			out.Missing = append(out.Missing, node.Name)
		}
	}
	for key, sum := range functions {
		out.Functions = append(out.Functions, sum.finish(view, key))
	}
	slices.SortFunc(out.Functions, func(a, b wire.TopFunction) int {
		return cmp.Or(cmp.Compare(a.App, b.App), cmp.Compare(a.Function, b.Function), cmp.Compare(a.Version, b.Version))
	})
	return out
}

// describe fills in the figures that the node reported itself.
func (n *watched) describe(node *wire.TopNode) {
	s := n.reply.GetStatus()
	node.MemoryUsedBytes, node.MemoryBudgetBytes = s.GetMemoryUsedBytes(), s.GetMemoryBudgetBytes()
	node.Busy, node.Starting = int(n.reply.GetBusy()), int(n.reply.GetStarting())
	// The two counts are not read atomically, so the difference can be negative.
	node.Idle = max(int(s.GetInstances())-node.Busy, 0)
	node.InFlight, node.Queued = int(s.GetInFlight()), int(s.GetQueued())
	if n.cpuIsTold {
		percent := math.Round(1e3*n.cpu) / 10
		node.CPUPercent = &percent
	}
	var ran uint64
	for _, v := range n.changed {
		ran += v.Ran
	}
	node.CallsPerSecond = perSecond(ran, n.window)
}

// topSum is a version's traffic on all nodes.
type topSum struct {
	wire.TopFunction
	counts invoke.Counts
	times  invoke.Histogram
}

// addTo adds the node's part of each version.
func (n *watched) addTo(functions map[state.VersionKey]*topSum) {
	of := func(key state.VersionKey) *topSum {
		sum := functions[key]
		if sum == nil {
			sum = &topSum{TopFunction: wire.TopFunction{App: string(key.App), Function: string(key.Function), Version: uint64(key.Number)}}
			functions[key] = sum
		}
		return sum
	}
	for _, f := range n.reply.GetStatus().GetFunctions() {
		sum := of(state.VersionKey{App: state.AppName(f.GetApp()), Function: state.FunctionName(f.GetFunction()), Number: state.VersionNumber(f.GetVersion())})
		sum.Instances += int(f.GetInstances())
		sum.Starting += int(f.GetStarting())
		sum.InFlight += int(f.GetInFlight())
		sum.Queued += int(f.GetQueued())
		if f.GetInstances() > 0 {
			sum.Nodes++
		}
	}
	for key, v := range n.changed {
		sum := of(key)
		sum.counts.Add(&v.Counts)
		sum.times.Add(&v.Times)
		sum.CallsPerSecond += perSecond(v.Calls, n.window)
		sum.ErrorsPerSecond += perSecond(v.Errors, n.window)
	}
}

// finish computes the displayed figures from the sums.
func (s *topSum) finish(view *state.View, key state.VersionKey) wire.TopFunction {
	f := s.TopFunction
	if function := view.Function(key.App, key.Function); function != nil {
		for _, a := range function.Aliases {
			if a.Version == key.Number || a.Other == key.Number {
				f.Aliases = append(f.Aliases, string(a.Name))
			}
		}
	}
	f.Calls, f.Errors, f.Cold = s.counts.Calls, s.counts.Errors, s.counts.Cold
	f.Forwarded, f.Resent = s.counts.Forwarded, s.counts.Resent
	if f.Calls == 0 {
		return f
	}
	ratio := min(float64(f.Cold)/float64(f.Calls), 1) // the counters are not read atomically
	f.ColdRatio = &ratio
	f.P50MS, f.P99MS = quantileMS(&s.times, 0.5), quantileMS(&s.times, 0.99)
	return f
}

// quantileMS returns a quantile in milliseconds, or nil if there were no calls.
func quantileMS(h *invoke.Histogram, q float64) *float64 {
	if h.Count() == 0 {
		return nil
	}
	ms := float64(h.Quantile(q)) / float64(time.Millisecond)
	return &ms
}

func perSecond(n uint64, window time.Duration) float64 {
	if window <= 0 {
		return 0
	}
	return math.Round(1e3*float64(n)/window.Seconds()) / 1e3
}

// Top implements management.Operations. It polls the counters of all nodes once per
// interval and yields the differences. A slow node can stretch an interval, so rates
// use the actual elapsed time.
func (o operations) Top(ctx context.Context, query wire.TopQuery) iter.Seq[wire.Top] {
	return func(yield func(wire.Top) bool) {
		watch := &topWatch{node: o.node, nodes: map[state.NodeID]*watched{}, patience: topTimeout(query.Interval)}
		watch.poll(ctx)
		tick := time.NewTicker(query.Interval)
		defer tick.Stop()
		for n := 0; query.Count == 0 || n < query.Count; n++ {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			watch.poll(ctx)
			if ctx.Err() != nil || !yield(watch.report()) {
				return
			}
		}
	}
}

// topTimeout returns how long a node may take to respond. It is about one interval, so
// that an unreachable node does not stall the report.
func topTimeout(interval time.Duration) time.Duration {
	return min(max(interval, 500*time.Millisecond), askTimeout)
}

// topWatch holds the state of one `covey top` session.
type topWatch struct {
	node     *Node
	patience time.Duration
	last     time.Time // time of the last poll
	window   time.Duration

	mu    sync.Mutex
	nodes map[state.NodeID]*watched // guarded by mu
}

// watched holds one node's latest reply and counters.
type watched struct {
	reply    *nodepb.TrafficReply
	versions map[state.VersionKey]*invoke.VersionTraffic
	// answered is set if the node responded to the last poll.
	answered bool
	// window is the time between the last two replies, or zero if they are from
	// different boots. The following fields are the changes within it.
	window    time.Duration
	changed   map[state.VersionKey]*invoke.VersionTraffic
	cpu       float64 // utilization of all CPUs, 0 to 1
	cpuIsTold bool
}

// poll queries all nodes.
func (w *topWatch) poll(ctx context.Context) {
	now := time.Now()
	w.window, w.last = now.Sub(w.last), now
	members := map[state.NodeID]bool{}
	w.mu.Lock()
	for _, m := range w.node.cluster.View().Members() {
		members[m.ID] = true
		if w.nodes[m.ID] == nil {
			w.nodes[m.ID] = &watched{}
		}
	}
	for id, n := range w.nodes {
		n.answered = false
		if !members[id] {
			delete(w.nodes, id)
		}
	}
	w.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, w.patience)
	defer cancel()
	w.node.ask(ctx, func(ctx context.Context, m *state.Member, a peerClient) error {
		w.mu.Lock()
		n := w.nodes[m.ID]
		w.mu.Unlock()
		if n == nil {
			return nil // just joined; the next poll includes it
		}
		// n needs no lock, because each member has one query at a time.
		reply, err := a.Traffic(ctx, &nodepb.TrafficRequest{Since: n.reply.GetSample(), Boot: n.reply.GetBoot()})
		if err == nil {
			n.update(reply)
		}
		return err
	})
}

// update records a new reply.
func (n *watched) update(reply *nodepb.TrafficReply) {
	before := n.reply
	if before.GetBoot() != reply.GetBoot() {
		// The first reply of each boot contains all counters.
		before, n.versions = nil, map[state.VersionKey]*invoke.VersionTraffic{}
	}
	n.answered, n.reply = true, reply
	n.window, n.cpuIsTold = 0, false
	n.changed = map[state.VersionKey]*invoke.VersionTraffic{}
	for _, v := range reply.GetVersions() {
		now := trafficFromPB(v)
		if before != nil {
			n.changed[now.Key] = now.Since(n.versions[now.Key])
		}
		n.versions[now.Key] = now
	}
	if before == nil {
		return
	}
	n.window = time.Duration(reply.GetUptimeNanos() - before.GetUptimeNanos())
	if total := reply.GetCpuTotal(); total > before.GetCpuTotal() && reply.GetCpuBusy() >= before.GetCpuBusy() {
		n.cpu = float64(reply.GetCpuBusy()-before.GetCpuBusy()) / float64(total-before.GetCpuTotal())
		n.cpuIsTold = true
	}
}

// Traffic implements nodepb.QueryServer.
func (q *peerServer) Traffic(_ context.Context, req *nodepb.TrafficRequest) (*nodepb.TrafficReply, error) {
	n := q.node
	since := req.GetSince()
	if req.GetBoot() != n.cluster.Boot() {
		since = 0
	}
	versions, sample := n.path.Traffic().Sample(since)
	busy, total := machineTicks()
	reply := &nodepb.TrafficReply{
		Boot: n.cluster.Boot(), Sample: sample, UptimeNanos: int64(time.Since(n.booted)), CpuBusy: busy, CpuTotal: total,
		Status: n.selfStatus(),
	}
	for _, in := range n.exec.Instances() {
		switch in.State {
		case executor.StateBusy:
			reply.Busy++
		case executor.StateStarting:
			reply.Starting++
		default:
		}
	}
	for i := range versions {
		reply.Versions = append(reply.Versions, trafficToPB(&versions[i]))
	}
	return reply, nil
}

func trafficToPB(v *invoke.VersionTraffic) *nodepb.VersionTraffic {
	out := &nodepb.VersionTraffic{
		App: string(v.Key.App), Function: string(v.Key.Function), Version: uint64(v.Key.Number),
		Calls: v.Calls, Errors: v.Errors, Cold: v.Cold, Forwarded: v.Forwarded, Resent: v.Resent, Ran: v.Ran,
	}
	for bucket, count := range v.Times {
		if count > 0 {
			out.Buckets, out.Counts = append(out.Buckets, uint32(bucket)), append(out.Counts, count)
		}
	}
	return out
}

// trafficFromPB converts a peer's counts and checks their bucket indexes.
func trafficFromPB(v *nodepb.VersionTraffic) *invoke.VersionTraffic {
	out := &invoke.VersionTraffic{
		Key: state.VersionKey{App: state.AppName(v.GetApp()), Function: state.FunctionName(v.GetFunction()), Number: state.VersionNumber(v.GetVersion())},
		Counts: invoke.Counts{
			Calls: v.GetCalls(), Errors: v.GetErrors(), Cold: v.GetCold(), Forwarded: v.GetForwarded(), Resent: v.GetResent(), Ran: v.GetRan(),
		},
	}
	for i, bucket := range v.GetBuckets() {
		if bucket < invoke.Buckets && i < len(v.GetCounts()) {
			out.Times[bucket] = v.GetCounts()[i]
		}
	}
	return out
}
