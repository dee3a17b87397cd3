package sim

import (
	"testing"
	"time"

	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/test/covey-sim/workload"
)

const (
	tinyRun  = 100 * time.Millisecond
	tinyCold = 40 * time.Millisecond
)

// tiny simulates calls to one function at the given times, on single-CPU nodes with no
// gossip delay.
func tiny(t *testing.T, policy string, nodes int, at ...time.Duration) *Report {
	t.Helper()
	cfg := DefaultConfig()
	cfg.Nodes, cfg.CPUs, cfg.Entries, cfg.Staleness, cfg.Warmup = nodes, 1, 1, 0, 0
	cfg.Policy = policyNamed(t, policy)
	cfg.Workload = workload.Workload{
		Length:    10 * time.Second,
		Functions: []workload.Function{{Mean: tinyRun, Cold: tinyCold, Memory: 1 << 20, Concurrency: 1}},
		Calls: func(yield func(workload.Call) bool) {
			for _, a := range at {
				if !yield(workload.Call{At: a, Run: tinyRun}) {
					return
				}
			}
		},
	}
	r := run(t, cfg)
	if r.Calls != len(at) || r.Lost != 0 {
		t.Fatalf("%d of %d calls answered, %d lost", r.Calls, len(at), r.Lost)
	}
	return r
}

func TestCallsOneAfterTheOtherFindTheWarmInstance(t *testing.T) {
	t.Parallel()
	for _, policy := range []string{"covey", "home node", "bounded hashing", "pull"} {
		// The second call arrives long after the first, so one start serves both.
		if r := tiny(t, policy, 4, 0, time.Second); r.Starts*10 != 1 || r.Cold != 0.5 {
			t.Errorf("%s: %v starts, %v cold, want 1 and half", policy, r.Starts*10, r.Cold)
		}
	}
	// Round robin hits a cold node each time.
	if r := tiny(t, "round robin", 4, 0, time.Second, 2*time.Second, 3*time.Second); r.Starts*10 != 4 {
		t.Errorf("round robin: %v starts, want 4", r.Starts*10)
	}
}

func TestConcurrentCallsGoToDifferentNodes(t *testing.T) {
	t.Parallel()
	for _, policy := range []string{"round robin", "least loaded", "join idle queue", "least connections"} {
		// Each of two nodes starts an instance and runs one call: nothing is shared.
		r := tiny(t, policy, 2, 0, time.Millisecond)
		want := tinyCold + tinyRun
		if r.Starts*10 != 2 || r.MeanResponse < want || r.MeanResponse > want+time.Millisecond {
			t.Errorf("%s: %v starts, mean response %v, want 2 and %v", policy, r.Starts*10, r.MeanResponse, want)
		}
	}
}

func TestTwoChoicesAvoidsTheBusyNode(t *testing.T) {
	t.Parallel()
	// With six concurrent calls on two nodes, one node gets more than half only if both
	// choices coincide. Random placement has no such bound. Both policies start two
	// instances.
	two, random := tiny(t, "two choices", 2, 0, 1, 2, 3, 4, 5), tiny(t, "random", 2, 0, 1, 2, 3, 4, 5)
	if two.MeanResponse > random.MeanResponse {
		t.Errorf("two choices took %v, random %v", two.MeanResponse, random.MeanResponse)
	}
}

func TestLateBindingWaitsForTheFirstFreeNode(t *testing.T) {
	t.Parallel()
	// Two calls occupy both nodes; the third is bound when the first of them is done,
	// and finds its instance warm: 150 ms, 151 ms, 250 ms less the two milliseconds.
	r := tiny(t, "late binding", 2, 0, time.Millisecond, 2*time.Millisecond)
	if r.Cold < 0.6 || r.Cold > 0.7 {
		t.Errorf("cold %v, want two of three", r.Cold)
	}
	if r.Messages < 4 {
		t.Errorf("%v messages per call, want two probes, a fetch and its answer", r.Messages)
	}
}

func TestBoundIsNotBeatenWithAmpleResources(t *testing.T) {
	t.Parallel()
	bound := tiny(t, "central queue", 3, 0, time.Second, time.Second+1)
	for _, p := range Policies() {
		if r := tiny(t, p.Name, 3, 0, time.Second, time.Second+1); r.MeanResponse < bound.MeanResponse {
			t.Errorf("%s took %v, the bound %v", p.Name, r.MeanResponse, bound.MeanResponse)
		}
	}
}

func TestBoundIsNotBeatenInAColdCluster(t *testing.T) {
	t.Parallel()
	cfg := DefaultConfig()
	cfg.Nodes = 10
	var err error
	cfg.Workload, err = workload.Azure(workload.Config{
		Functions: 50, CPUs: 40, Load: 0.7, Length: 12 * time.Second, Seed: 3, RunMax: 500 * time.Millisecond, Bursty: -1, Timers: -1,
	})
	if err != nil {
		t.Fatal(err)
	}
	cfg.Policy = policyNamed(t, "central queue")
	bound := run(t, cfg)
	for _, name := range []string{"covey", "late binding", "pull", "home node"} {
		cfg.Policy = policyNamed(t, name)
		if r := run(t, cfg); r.Geometric < bound.Geometric {
			t.Errorf("%s has %.2f, the bound %.2f", name, r.Geometric, bound.Geometric)
		}
	}
}

func TestBurstThroughOneNodeUsesAllThree(t *testing.T) {
	t.Parallel()
	const calls = 60
	for _, concurrency := range []int{1, 256} {
		for seed := range uint64(10) {
			var s *Sim
			cfg := DefaultConfig()
			cfg.Nodes, cfg.CPUs, cfg.Entries, cfg.Seed = 3, 2, 1, seed
			cfg.Policy = Policy{build: func(built *Sim) (policy, error) { s = built; return newCovey(s) }}
			cfg.Workload = workload.Workload{
				Length:    time.Minute,
				Functions: []workload.Function{{Mean: tinyRun, Cold: tinyCold, Memory: 1 << 20, Concurrency: concurrency}},
				Calls: func(yield func(workload.Call) bool) { // one call warms a node, and the burst follows
					for i, at := 0, time.Duration(0); i <= calls && yield(workload.Call{At: at, Run: tinyRun}); i++ {
						at = time.Second + time.Duration(i)*time.Millisecond
					}
				},
			}
			run(t, cfg)
			for i := range s.nodes {
				if share := s.nodes[i].busy / float64(calls*tinyRun); share < 0.2 {
					t.Errorf("concurrency %d, seed %d: node %d did %.0f %% of the work", concurrency, seed, i, 100*share)
				}
			}
		}
	}
}

func TestWaitingCallsNeedNoCPU(t *testing.T) {
	t.Parallel()
	for _, policy := range []string{"covey", "central queue"} {
		cfg := DefaultConfig()
		cfg.Nodes, cfg.CPUs, cfg.Policy = 1, 1, policyNamed(t, policy)
		cfg.Workload = workload.Workload{
			Length:    10 * time.Second,
			Functions: []workload.Function{{Mean: time.Millisecond, Waits: 99, Cold: tinyCold, Memory: 1 << 20, Limit: 1 << 30, Concurrency: 256}},
			Calls: func(yield func(workload.Call) bool) { // 50 calls overlap
				for at := time.Duration(0); at < 10*time.Second && yield(workload.Call{At: at, Run: time.Millisecond}); {
					at += 2 * time.Millisecond
				}
			},
		}
		r := run(t, cfg)
		if r.MeanResponse != 100*time.Millisecond || r.Utilization > 0.51 || r.Memory > 4<<20 {
			t.Errorf("%s: mean response %v, busy CPU %.2f, %.0f bytes", policy, r.MeanResponse, r.Utilization, r.Memory)
		}
	}
}

func TestWarmRivalsPayForNoStart(t *testing.T) {
	t.Parallel()
	for _, p := range Policies()[1:] {
		cfg := DefaultConfig()
		cfg.Nodes, cfg.Warmup = 3, 0
		cfg.Workload = poisson(100, 20*time.Millisecond, 5*time.Second, 1)
		cfg.Policy = p
		cfg.Warm = true
		if r := run(t, cfg); r.Calls == 0 || r.Cold > 0 || r.Lost > 0 {
			t.Errorf("%s: of %d calls, %v were cold and %d lost", p.Name, r.Calls, r.Cold, r.Lost)
		}
	}
}

func TestRandomTrickleStaysOnOneNode(t *testing.T) {
	t.Parallel()
	cfg := DefaultConfig()
	cfg.Nodes, cfg.CPUs = 2, 1
	cfg.Entries = 1
	cfg.TTL = time.Minute
	cfg.Policy = policyNamed(t, "covey")
	row := workload.Row{Kind: workload.EventLoop, StartCPU: tinyRun, CPU: 20 * time.Millisecond, Rate: 1, Length: time.Hour}
	cfg.Workload = row.Workload()
	f := cfg.Workload.Functions[0]
	charged := float64(capacity.ExpectedMemory(f.Limit, f.Memory, 1000))
	if instances := run(t, cfg).Memory / charged; instances > 1.2 {
		t.Errorf("%.1f instances run on average", instances)
	}
}
