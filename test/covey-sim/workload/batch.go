package workload

import (
	"math/rand/v2"
	"time"
)

// Batch is a backlog of events that all arrive at once, and find their function cold.
type Batch struct {
	Name  string
	Kind  Kind
	Calls int
	// A call waits for Fetch, and then computes for CPU while it holds Memory bytes.
	Fetch, CPU time.Duration
	Memory     int64
	// Quick further calls come first, and only compute for QuickCPU.
	Quick    int
	QuickCPU time.Duration
	// Uniform gives all calls the same times. Otherwise they vary evenly by up to half.
	Uniform bool
	// Nodes and CPUs describe the cluster.
	Nodes, CPUs int
	// Limit is how many times the ideal it may take. The default is 1.2.
	Limit float64
}

// Batches returns the batches that must finish about as fast as the CPUs allow.
func Batches() []Batch {
	const ms, s = time.Millisecond, time.Second
	return []Batch{
		{Name: "computes", Kind: Workers, Calls: 40, CPU: s, Nodes: 2, CPUs: 1},
		{Name: "short calls", Kind: Workers, Calls: 2000, CPU: 20 * ms, Nodes: 2, CPUs: 1},
		{Name: "fetches, Go", Kind: Goroutines, Calls: 100, Fetch: s, CPU: s, Nodes: 2, CPUs: 1},
		{Name: "fetches, Python", Kind: Workers, Calls: 60, Fetch: 2 * s, CPU: 2 * s, Nodes: 2, CPUs: 1},
		{Name: "holds memory", Kind: Goroutines, Calls: 300, Fetch: 300 * ms, CPU: 300 * ms, Memory: 40 << 20, Nodes: 2, CPUs: 1},
		{Name: "holds memory, 8 CPUs", Kind: Goroutines, Calls: 1500, Fetch: 300 * ms, CPU: 300 * ms, Memory: 40 << 20, Nodes: 1, CPUs: 8},
		{Name: "fetches, for long", Kind: Goroutines, Calls: 1000, Fetch: s, CPU: s, Nodes: 1, CPUs: 2},
		{Name: "computes, Go", Kind: Goroutines, Calls: 40, CPU: s, Nodes: 2, CPUs: 1},
		{Name: "computes, for long", Kind: Goroutines, Calls: 40, CPU: 15 * s, Uniform: true, Nodes: 1, CPUs: 8},
		{Name: "holds memory, Python", Kind: Workers, Calls: 220, Fetch: 3600 * ms, CPU: 900 * ms, Memory: 40 << 20, Uniform: true, Nodes: 1, CPUs: 2, Limit: 1.3},
		{Name: "long calls", Kind: Goroutines, Calls: 60, Fetch: 5 * s, CPU: 5 * s, Nodes: 1, CPUs: 2},
		{Name: "long fetch", Kind: Goroutines, Calls: 300, Fetch: 10 * s, CPU: s, Nodes: 1, CPUs: 2, Limit: 1.5},
		{Name: "long fetch, uniform", Kind: Goroutines, Calls: 300, Fetch: 10 * s, CPU: s, Uniform: true, Nodes: 1, CPUs: 2, Limit: 1.5},
		{Name: "very long fetch", Kind: Goroutines, Calls: 600, Fetch: 20 * s, CPU: s, Uniform: true, Nodes: 1, CPUs: 2, Limit: 3.5},
		{Name: "uniform", Kind: Goroutines, Calls: 100, Fetch: s, CPU: s, Uniform: true, Nodes: 2, CPUs: 1},
		{Name: "fetches, 8 CPUs", Kind: Goroutines, Calls: 400, Fetch: s, CPU: s, Nodes: 1, CPUs: 8},
		{Name: "fetches, Lambda handler", Kind: OneCall, Calls: 100, Fetch: s, CPU: s, Nodes: 1, CPUs: 2},
		{Name: "scans", Kind: Workers, Quick: 600, QuickCPU: 10 * ms, Calls: 6, CPU: 8 * s, Uniform: true, Nodes: 2, CPUs: 1, Limit: 1.05},
		{Name: "scans, Go", Kind: Goroutines, Quick: 600, QuickCPU: 10 * ms, Calls: 6, CPU: 8 * s, Uniform: true, Nodes: 2, CPUs: 1, Limit: 1.05},
		{Name: "cached scans", Kind: Workers, Quick: 2000, QuickCPU: ms / 20, Calls: 48, CPU: 8 * s, Uniform: true, Nodes: 3, CPUs: 4, Limit: 1.05},
		{Name: "fetches, event loop", Kind: EventLoop, Calls: 400, Fetch: s, CPU: 300 * ms, Nodes: 1, CPUs: 2},
	}
}

// Workload returns the batch's calls for a seed.
func (b Batch) Workload(seed uint64) Workload {
	f := Function{
		Name: b.Name, Kind: b.Kind, Concurrency: b.Kind.Concurrency(), Mean: b.CPU, Cold: 50 * time.Millisecond,
		Memory: 16 << 20, Limit: 256 << 20, CallMemory: b.Memory,
	}
	calls := func(yield func(Call) bool) {
		r := rand.New(rand.NewPCG(seed, 3))
		around := func(d time.Duration) time.Duration {
			if b.Uniform {
				return d
			}
			return time.Duration(float64(d) * (0.5 + r.Float64()))
		}
		for range b.Quick {
			if !yield(Call{Run: b.QuickCPU}) {
				return
			}
		}
		for range b.Calls {
			if !yield(Call{Fetch: around(b.Fetch), Run: around(b.CPU)}) {
				return
			}
		}
	}
	return Workload{Name: b.Name, Functions: []Function{f}, Length: time.Second, Calls: calls, Events: true, Slack: time.Hour, Timeout: 30 * time.Second}
}

// Ideal returns when the last result would come if every CPU computed from the end of one fetch.
func (b Batch) Ideal(seed uint64) time.Duration {
	var total time.Duration
	for c := range b.Workload(seed).Calls {
		total += c.Run
	}
	return b.Fetch + total/time.Duration(b.Nodes*b.CPUs)
}
