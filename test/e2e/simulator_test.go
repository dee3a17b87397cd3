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

	"github.com/covey-dev/covey/internal/testenv"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/scheduler/sim"
	"github.com/covey-dev/covey/scheduler/sim/workload"
	"github.com/covey-dev/covey/test/e2e/ledger"
)

const (
	// sleepers is how many functions the trace calls, simNodes on how many nodes.
	sleepers, simNodes = 10, 5
	// sleeperTTL is how long their instances stay without a call. It is about the
	// time between two calls of most, so that it shows who spreads them.
	sleeperTTL = 4 * time.Second
	// sleeperStart is about what one takes to start; see docs/internals/benchmarks.md. It decides
	// whether a call that finds its instance busy waits or starts another.
	sleeperStart = 5 * time.Millisecond
)

// replayed is a policy that real nodes can be made to follow: covey's own by asking
// any node, others by functions that may run on one node only.
type replayed struct {
	name string
	// copies are the names of the functions to deploy for one of the trace, with the
	// node that each is tied to, -1 for none.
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

// sleeping is a small trace of functions that sleep: calls that come by chance, from
// one a second for the first function to one in ten for the last.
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

// simulated returns the part of cold calls that the simulator expects of a policy: the
// mean over many seeds, because real nodes draw one of their own.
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

// TestIntegrationSimulatorAgreesWithRealNodes calls sleeping functions on five nodes as a trace
// says, placed by several policies at once, and compares the cold calls with what the
// simulator expects. A short trace shows the order of the policies; `make validate`
// plays a long one, demands figures within three points, and writes them down.
func TestIntegrationSimulatorAgreesWithRealNodes(t *testing.T) {
	t.Parallel()
	testenv.Root(t)
	document := os.Getenv("COVEY_VALIDATE")
	length := 25 * time.Second
	if document != "" {
		length = 5 * time.Minute
	}
	w := sleeping(length)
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
			// Where the simulator sees no clear difference, there is no order.
			if clear := expected[i] - expected[j]; math.Abs(clear) > 0.1 && clear*(measured[i]-measured[j]) <= 0 {
				t.Errorf("%s and %s are the other way round than in the simulator", p.name, policies[j].name)
			}
		}
	}
	t.Logf("\n%s", &table)
	if document != "" && !t.Failed() {
		writeBetween(t, document, "make validate", table.Bytes())
	}
}

// deploySleepers deploys every copy of every function with the same code.
func deploySleepers(t *testing.T, c *cluster, policies []replayed) {
	t.Helper()
	spec := wire.FunctionSpec{MemoryBytes: 16 << 20, TimeoutMS: 60_000, StartTimeoutMS: 60_000, IdleTTLMS: uint64(sleeperTTL.Milliseconds()), Idempotent: true}
	spec.Artifacts = c.deploy("code", spec).Spec.Artifacts
	cl := c.client()
	for _, p := range policies {
		for fn := range sleepers {
			for name, at := range p.copies(fn) {
				spec.NodeSelector = nil
				if at >= 0 {
					spec.NodeSelector = map[string]string{"slot": strconv.Itoa(at)}
				}
				if _, err := cl.Deploy(t.Context(), "default", name, wire.DeployRequest{FunctionSpec: spec}); err != nil {
					t.Fatalf("deploy %s: %v", name, err)
				}
			}
		}
	}
}

// replay makes the calls of the trace when they are due, each once for every policy. It
// returns how many those are and, by policy, how many of them were cold.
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
		<-time.After(time.Until(begin.Add(in.At)))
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

// writeBetween replaces what a document has between the two markers of a make target.
func writeBetween(t *testing.T, path, target string, text []byte) {
	t.Helper()
	old, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	begin, end := []byte("<!-- "+target+": begin -->\n"), []byte("<!-- "+target+": end -->")
	before, rest, ok := bytes.Cut(old, begin)
	_, after, closed := bytes.Cut(rest, end)
	if !ok || !closed {
		t.Fatalf("%s has no markers of %s", path, target)
	}
	if err := os.WriteFile(path, slices.Concat(before, begin, text, end, after), 0o644); err != nil {
		t.Fatal(err)
	}
}
