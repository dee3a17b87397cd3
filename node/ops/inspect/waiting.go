package inspect

import (
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/scheduler/assign"
)

const (
	// unknownCallCPU is assumed for a function that has not finished a call yet, so that an autoscaler starts its first node.
	unknownCallCPU = time.Second
	// minCallCPU is about what the nodes themselves spend on an asynchronous call.
	minCallCPU = time.Millisecond
	// maxAwaiting is how many functions that wait for a node the status names.
	maxAwaiting = 10
)

// WorkMetrics returns a collector for each function's waiting work. Only the events leader reports it.
func (in *Inspector) WorkMetrics() prometheus.Collector {
	work := prometheus.NewDesc("covey_waiting_work_cpu_seconds",
		"Estimated CPU time of a function's asynchronous calls and events that are announced, due or running. Reported by the events leader.", []string{"function"}, nil)
	return prometheus.CollectorFunc(func(out chan<- prometheus.Metric) {
		queues, leads := in.cfg.Events.Depths()
		if !leads {
			return
		}
		view := in.cluster.View()
		calls := map[state.FunctionKey]uint64{}
		for version, n := range in.cfg.Triggers.DueCalls(view, queues) {
			calls[version.FunctionKey()] += n
		}
		for _, f := range view.Functions("") {
			seconds := float64(calls[f.Key()]) * callCPU(view.Estimate(f.Key())).Seconds()
			out <- prometheus.MustNewConstMetric(work, prometheus.GaugeValue, seconds, f.Key().String())
		}
	})
}

// callCPU returns the CPU time to expect of a call. stored may be nil.
func callCPU(stored *clusterpb.Estimate) time.Duration {
	e := assign.EstimateOf(stored)
	if e.Call == 0 && e.CPU == 0 {
		return unknownCallCPU
	}
	return max(e.CPU, minCallCPU)
}

// awaitingNotes names the functions whose calls wait for a node. That is no fault, so they are not problems.
func awaitingNotes(view *state.View, fleet assign.Fleet, due map[state.VersionKey]uint64) (notes []string) {
	for key, calls := range due {
		cfg := view.Version(key).Config
		if awaited := assign.Awaited(view, fleet, cfg); awaited != "" {
			notes = append(notes, fmt.Sprintf("function %s has calls (%d) that wait for %s; start one, "+
				"or label one with `covey node update NODE --node-label NAME=VALUE`", key, calls, awaited))
		}
	}
	slices.Sort(notes)
	if more := len(notes) - maxAwaiting; more > 0 {
		notes = append(notes[:maxAwaiting], fmt.Sprintf("%d more functions have calls that wait for a node", more))
	}
	return notes
}

// preparingNotes names the nodes that are preparing a version's code, and how far they are.
func preparingNotes(nodes []query.Result[nodeStatus]) (notes []string) {
	for _, r := range nodes {
		for _, f := range r.Reply.Functions {
			if f.Preparing != "" {
				notes = append(notes, fmt.Sprintf("node %s is preparing function %s/%s:%d: %s", r.Member.Name, f.App, f.Function, f.Version, f.Preparing))
			}
		}
	}
	slices.Sort(notes)
	if more := len(notes) - maxAwaiting; more > 0 {
		notes = append(notes[:maxAwaiting], fmt.Sprintf("%d more preparations are running", more))
	}
	return notes
}
