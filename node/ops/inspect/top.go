package inspect

import (
	"cmp"
	"context"
	"iter"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/invoke"
)

// report combines the latest replies of all nodes.
func (w *topWatch) report() wire.Top {
	c := w.inspector.cluster
	view := c.View()
	leader := c.Leader()
	out := wire.Top{
		Time: c.Clock().Now(), WindowMS: w.window.Milliseconds(), ClusterID: string(c.ClusterID()),
		Nodes: []wire.TopNode{}, Functions: []wire.TopFunction{},
	}
	functions := map[state.VersionKey]*topSum{}
	for _, m := range view.Members() {
		if m.ID == leader {
			out.Leader = m.Name
		}
		node := wire.TopNode{
			ID: string(m.ID), Name: m.Name, Role: roleName(m), Leader: m.ID == leader,
			Alive: c.Alive(m.ID), Draining: m.Draining,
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
	s := n.reply.Status
	node.MemoryUsedBytes = s.Memory.Used
	node.MemoryLimitBytes = s.Memory.Limit
	node.Busy = n.reply.Busy
	node.Starting = n.reply.Starting
	// The two counts are not read atomically, so the difference can be negative.
	node.Idle = max(s.Instances-node.Busy, 0)
	node.InFlight = s.InFlight
	node.Queued = s.Queued
	if n.cpuKnown {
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
	for _, f := range n.reply.Status.Functions {
		sum := of(state.VersionKey{App: state.AppName(f.App), Function: state.FunctionName(f.Function), Number: state.VersionNumber(f.Version)})
		sum.Instances += f.Instances
		sum.Starting += f.Starting
		sum.InFlight += f.InFlight
		sum.Queued += f.Queued
		if f.Instances > 0 {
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
	f.Calls = s.counts.Calls
	f.Errors = s.counts.Errors
	f.Cold = s.counts.Cold
	f.Forwarded = s.counts.Forwarded
	f.Resent = s.counts.Resent
	if f.Calls == 0 {
		return f
	}
	ratio := min(float64(f.Cold)/float64(f.Calls), 1) // the counters are not read atomically
	f.ColdRatio = &ratio
	f.P50MS = quantileMS(&s.times, 0.5)
	f.P99MS = quantileMS(&s.times, 0.99)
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

// Top polls the counters of all nodes once per
// interval and yields the differences. A slow node can stretch an interval, so rates
// use the actual elapsed time.
func (in *Inspector) Top(ctx context.Context, q wire.TopQuery) iter.Seq[wire.Top] {
	return func(yield func(wire.Top) bool) {
		watch := &topWatch{inspector: in, timeout: topTimeout(q.Interval)}
		watch.poll(ctx)
		tick := time.NewTicker(q.Interval)
		defer tick.Stop()
		for n := 0; q.Count == 0 || n < q.Count; n++ {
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
	return min(max(interval, 500*time.Millisecond), query.Timeout)
}

// topWatch holds the state of one `covey top` session.
type topWatch struct {
	inspector *Inspector
	timeout   time.Duration
	last      time.Time // time of the last poll
	window    time.Duration
	nodes     map[state.NodeID]*watched
}

// watched holds one node's latest reply and counters.
type watched struct {
	reply    traffic
	versions map[state.VersionKey]*invoke.VersionTraffic
	// answered is set if the node responded to the last poll.
	answered bool
	// window is the time between the last two replies, or zero if they are from
	// different boots. The following fields are the changes within it.
	window   time.Duration
	changed  map[state.VersionKey]*invoke.VersionTraffic
	cpu      float64 // utilization of all CPUs, 0 to 1
	cpuKnown bool
}

// poll queries all nodes.
func (w *topWatch) poll(ctx context.Context) {
	now := time.Now()
	w.window = now.Sub(w.last)
	w.last = now
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	before := w.nodes
	w.nodes = map[state.NodeID]*watched{}
	var asking sync.WaitGroup
	for _, m := range w.inspector.cluster.View().Members() {
		n := cmp.Or(before[m.ID], &watched{})
		w.nodes[m.ID] = n
		n.answered = false
		asking.Go(func() {
			if reply, err := w.inspector.traffic.Ask(ctx, m.ID, trafficRequest{n.reply.Boot, n.reply.Sample}); err == nil {
				n.update(reply)
			}
		})
	}
	asking.Wait()
}

// update records a new reply.
func (n *watched) update(reply traffic) {
	before := n.reply
	sameBoot := n.versions != nil && before.Boot == reply.Boot
	if !sameBoot { // the first reply of each boot contains all counters
		n.versions = map[state.VersionKey]*invoke.VersionTraffic{}
	}
	n.answered = true
	n.reply = reply
	n.window = 0
	n.cpuKnown = false
	n.changed = map[state.VersionKey]*invoke.VersionTraffic{}
	for _, now := range reply.Versions {
		if now.Task != "" {
			continue
		}
		if sameBoot {
			n.changed[now.Key] = now.Since(n.versions[now.Key])
		}
		n.versions[now.Key] = &now
	}
	if !sameBoot {
		return
	}
	n.window = reply.Uptime - before.Uptime
	if reply.CPUTotal > before.CPUTotal && reply.CPUBusy >= before.CPUBusy {
		n.cpu = float64(reply.CPUBusy-before.CPUBusy) / float64(reply.CPUTotal-before.CPUTotal)
		n.cpuKnown = true
	}
}

// trafficRequest asks for the counters that changed since a sample. After a restart, or if Since is
// zero, the reply has all of them.
type trafficRequest struct{ Boot, Since uint64 }

// traffic is a sample of a node's counters, which reset with each boot.
type traffic struct {
	Boot, Sample uint64
	Uptime       time.Duration
	// CPUBusy and CPUTotal count ticks since the machine started. They are zero if unknown.
	CPUBusy, CPUTotal uint64
	// Busy and Starting count instances.
	Busy, Starting int
	Status         nodeStatus
	Versions       []invoke.VersionTraffic
}

// ownTraffic samples this node's counters.
func (in *Inspector) ownTraffic(req trafficRequest) traffic {
	reply := traffic{Boot: in.cluster.Boot(), Uptime: time.Since(in.booted), Status: in.ownStatus()}
	if req.Boot != reply.Boot {
		req.Since = 0
	}
	reply.Versions, reply.Sample = in.cfg.Traffic.Sample(req.Since)
	reply.CPUBusy, reply.CPUTotal = machineTicks()
	for _, instance := range in.cfg.Executor.Instances() {
		switch instance.State {
		case executor.StateBusy:
			reply.Busy++
		case executor.StateStarting:
			reply.Starting++
		default:
		}
	}
	return reply
}
