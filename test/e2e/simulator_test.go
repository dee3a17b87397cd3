package e2e

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/internal/results"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/covey-sim/sim"
	"github.com/covey-dev/covey/test/covey-sim/workload"
	"github.com/covey-dev/covey/test/e2e/ledger"
	"github.com/covey-dev/covey/test/testenv"
)

const (
	// sleepers and simNodes are the numbers of functions and nodes.
	sleepers, simNodes = 10, 5
	// sleeperTTL is the idle timeout. It is close to the typical gap between calls, so
	// a policy that spreads calls causes cold starts.
	sleeperTTL = 4 * time.Second
	// sleeperStart approximates the cold start time; see docs/internals/benchmarks.md.
	// It determines whether a call waits for a busy instance or starts another.
	sleeperStart = 5 * time.Millisecond
)

// replayed is a policy that real nodes can follow: Covey's own, or one emulated by
// pinning functions to nodes.
type replayed struct {
	name string
	// copies gives the functions to deploy for one traced function and the node that
	// each is pinned to, or -1.
	copies func(fn int) map[string]int
	// choose names the function to call and the node to ask.
	choose func(fn int, r *rand.Rand) (name string, entry int)
}

func replayedPolicies() []replayed {
	anyNode := func(r *rand.Rand) int { return r.IntN(simNodes) }
	return []replayed{
		{
			name:   "covey",
			copies: func(fn int) map[string]int { return map[string]int{fmt.Sprintf("free-%d", fn): -1} },
			choose: func(fn int, r *rand.Rand) (string, int) { return fmt.Sprintf("free-%d", fn), anyNode(r) },
		},
		{
			name:   "home node",
			copies: func(fn int) map[string]int { return map[string]int{fmt.Sprintf("home-%d", fn): fn % simNodes} },
			choose: func(fn int, r *rand.Rand) (string, int) { return fmt.Sprintf("home-%d", fn), anyNode(r) },
		},
		{
			name: "random",
			copies: func(fn int) map[string]int {
				all := map[string]int{}
				for n := range simNodes {
					all[fmt.Sprintf("any-%d-%d", fn, n)] = n
				}
				return all
			},
			choose: func(fn int, r *rand.Rand) (string, int) {
				n := anyNode(r)
				return fmt.Sprintf("any-%d-%d", fn, n), n
			},
		},
	}
}

// sleeping returns a small trace with random arrivals, from one call per second for the
// first function to one per ten seconds for the last.
func sleeping(length time.Duration) workload.Workload {
	w := workload.Workload{Name: "sleepers", Length: length}
	r := rand.New(rand.NewPCG(4, 2))
	var calls []workload.Call
	for fn := range sleepers {
		rate := math.Pow(10, -float64(fn)/(sleepers-1))
		w.Functions = append(w.Functions, workload.Function{
			Name: strconv.Itoa(fn), Mean: 80 * time.Millisecond, Cold: sleeperStart, Memory: 16 << 20, Concurrency: 1,
		})
		for at := r.ExpFloat64() / rate; at < length.Seconds(); at += r.ExpFloat64() / rate {
			run := time.Duration(40+r.IntN(80)) * time.Millisecond
			calls = append(calls, workload.Call{At: time.Duration(at * float64(time.Second)), Function: fn, Run: run})
		}
	}
	slices.SortFunc(calls, func(a, b workload.Call) int { return cmp.Compare(a.At, b.At) })
	w.Calls = func(yield func(workload.Call) bool) {
		for _, c := range calls {
			if !yield(c) {
				return
			}
		}
	}
	return w
}

// simulated returns the predicted fraction of cold calls for a policy. It averages many
// seeds, because real nodes choose their own.
func simulated(t *testing.T, w workload.Workload, policy string) float64 {
	t.Helper()
	all := sim.Policies()
	i := slices.IndexFunc(all, func(p sim.Policy) bool { return p.Name == policy })
	const seeds = 30
	sum := 0.0
	for seed := range seeds {
		cfg := sim.DefaultConfig()
		cfg.Workload, cfg.Policy, cfg.Seed = w, all[i], uint64(seed+1)
		cfg.Nodes, cfg.CPUs, cfg.Memory = simNodes, runtime.NumCPU(), 2<<30
		cfg.TTL, cfg.Warmup = sleeperTTL, 0
		report, err := sim.Run(cfg)
		if err != nil {
			t.Fatal(err)
		}
		sum += report.Cold
	}
	return sum / seeds
}

// TestIntegrationSimulatorAgreesWithRealNodes replays a trace on five nodes under
// several policies and compares the cold calls with the simulator's prediction. The
// short trace checks the policies' ranking. `make validate` runs a long one, requires
// agreement within three points and records the results.
func TestIntegrationSimulatorAgreesWithRealNodes(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	document := os.Getenv("COVEY_VALIDATE")
	length := 25 * time.Second
	if document != "" {
		length = 5 * time.Minute
	}
	w, stamp := sleeping(length), results.Stamp(t.Context(), ".")
	c := newClusterWith(t, simNodes, func(i int) []string { return []string{"--node-label", fmt.Sprintf("slot=%d", i)} })
	awaitShares(t, c)
	policies := replayedPolicies()
	deploySleepers(t, c, policies)
	awaitShares(t, c)

	calls, cold := replay(t, c, w, policies)
	var table bytes.Buffer
	fmt.Fprintf(&table, "%d nodes, %d functions, %d calls in %s for each policy; an instance stays %s without a call.\n\n", simNodes, sleepers, calls, length, sleeperTTL)
	fmt.Fprint(&table, "| policy | cold calls, real nodes | cold calls, simulator |\n| --- | --- | --- |\n")
	measured, expected := make([]float64, len(policies)), make([]float64, len(policies))
	for i, p := range policies {
		measured[i], expected[i] = float64(cold[i])/float64(calls), simulated(t, w, p.name)
		fmt.Fprintf(&table, "| %s | %.1f %% | %.1f %% |\n", p.name, 100*measured[i], 100*expected[i])
		if document != "" && math.Abs(measured[i]-expected[i]) > 0.03 {
			t.Errorf("%s: %.1f %% of the calls were cold, the simulator expects %.1f %%", p.name, 100*measured[i], 100*expected[i])
		}
		for j := range i {
			// Skip pairs that the simulator does not clearly rank.
			if clear := expected[i] - expected[j]; math.Abs(clear) > 0.1 && clear*(measured[i]-measured[j]) <= 0 {
				t.Errorf("%s and %s are the other way round than in the simulator", p.name, policies[j].name)
			}
		}
	}
	t.Logf("\n%s", &table)
	if document != "" && !t.Failed() {
		check(t, results.Write(document, "validate", table.String(), stamp))
	}
}

// deploySleepers deploys every copy of every function with the same code.
func deploySleepers(t *testing.T, c *cluster, policies []replayed) {
	t.Helper()
	spec := wire.FunctionSpec{MemoryBytes: 16 << 20, TimeoutMS: 60_000, IdleTTLMS: uint64(sleeperTTL.Milliseconds()), Idempotent: true}
	spec.Concurrency = 1 // as in the simulator; a Go function would share its instance
	spec.Artifacts = c.deploy("code", spec).Spec.Artifacts
	cl := c.client()
	for _, p := range policies {
		for fn := range sleepers {
			for name, at := range p.copies(fn) {
				spec.NodeSelector = nil
				if at >= 0 {
					spec.NodeSelector = map[string]string{"slot": strconv.Itoa(at)}
				}
				if _, err := cl.Deploy(t.Context(), "default", name, wire.DeployRequest{FunctionSpec: spec, NoCheck: true}); err != nil {
					t.Fatalf("deploy %s: %v", name, err)
				}
			}
		}
	}
}

// replay issues each traced call on time, once per policy. It returns the number of
// calls and the cold calls by policy.
func replay(t *testing.T, c *cluster, w workload.Workload, policies []replayed) (calls int, cold []int64) {
	t.Helper()
	clients := make([]*client.Client, len(c.nodes))
	for i, n := range c.nodes {
		clients[i] = c.client(n)
	}
	counts := make([]atomic.Int64, len(policies))
	r := rand.New(rand.NewPCG(1, 1))
	var open sync.WaitGroup
	begin := time.Now()
	w.Calls(func(in workload.Call) bool {
		time.Sleep(time.Until(begin.Add(in.At))) // sleeps to pace the load
		calls++
		body, _ := json.Marshal(ledger.Order{Op: ledger.OpNote, HoldMS: in.Run.Milliseconds()})
		for i, p := range policies {
			name, entry := p.choose(in.Function, r)
			open.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				reply, err := clients[entry].Invoke(ctx, &client.Call{Function: name, Body: body})
				if err != nil {
					t.Errorf("call %s through %s: %v", name, c.nodes[entry].name, err)
				} else if reply.Cold {
					counts[i].Add(1)
				}
			})
		}
		return !t.Failed()
	})
	open.Wait()
	for i := range counts {
		cold = append(cold, counts[i].Load())
	}
	return calls, cold
}
