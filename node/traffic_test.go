package node_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins/plugintest/program"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// steady is a function whose versions all fit in a node's memory and that tolerates a
// busy machine.
func steady() wire.FunctionSpec {
	return wire.FunctionSpec{MemoryBytes: 32 << 20, TimeoutMS: 120_000, Idempotent: true}
}

// successor deploys the same code again as a version that no alias names.
func successor(t *testing.T, cl *client.Client, v *wire.Version, env map[string]string) uint64 {
	t.Helper()
	spec := v.Spec
	spec.Env = env
	next, err := cl.Deploy(t.Context(), v.App, v.Function, wire.DeployRequest{FunctionSpec: spec, KeepLive: true, NoCheck: true})
	if err != nil {
		t.Fatal(err)
	}
	return next.Number
}

func TestCheckedInstanceTakesTheFirstCallThroughAnyNode(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3)
	cl := c.Client(c.Nodes[0])
	defer cl.Close()
	spec := deploy(t, c, "code", "conformance", steady()).Spec
	spec.Env = map[string]string{"A": "1"}
	limited, capped := spec, spec
	limited.MaxInstances, capped.MaxConcurrency = 1, 1
	for name, spec := range map[string]wire.FunctionSpec{"plain": spec, "limited": limited, "capped": capped} {
		for _, entry := range c.Nodes {
			var v *wire.Deployed
			testenv.Poll(t, func() (err error) { // a busy machine can cause an election
				c.AwaitVoters(3)
				v, err = cl.Deploy(t.Context(), "default", name, wire.DeployRequest{FunctionSpec: spec})
				return err
			})
			key := state.VersionKey{App: "default", Function: state.FunctionName(name), Number: state.VersionNumber(v.Number)}
			for _, n := range c.Nodes {
				testenv.Until(t, "the node knows the version", func() bool { return n.Cluster().View().Version(key) != nil })
			}
			at := c.Client(entry)
			if reply, err := at.Invoke(t.Context(), order(name, program.Input{Op: program.OpEcho})); err != nil || reply.Cold {
				t.Errorf("first call to %s through %s: %+v, %v", key, entry.Config.Name, reply, err)
			}
			at.Close()
		}
	}
}

func TestTrafficMovesToAsManyInstancesAsItUses(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 2)
	cl := c.Client(c.Nodes[0])
	defer cl.Close()
	instances := func(v *wire.Version, number uint64) (sum int) {
		for _, n := range c.Nodes {
			sum += n.Executor().Load(executor.Key{App: v.App, Function: v.Function, Version: number}).Instances
		}
		return sum
	}
	update := func(settings map[string]any) func(*testing.T, *wire.Version) error {
		return func(t *testing.T, v *wire.Version) error {
			_, err := cl.Update(t.Context(), v.App, v.Function, wire.UpdateRequest{Settings: settings})
			return err
		}
	}
	alias := func(change wire.AliasChange, env map[string]string) func(*testing.T, *wire.Version) error {
		return func(t *testing.T, v *wire.Version) error {
			successor(t, cl, v, env)
			_, err := cl.PutAlias(t.Context(), v.App, v.Function, "live", change, 0)
			return err
		}
	}
	release := func(t *testing.T, v *wire.Version) error {
		spec := wire.AppSpec{Only: v.Function, Functions: map[string]wire.AppFunction{v.Function: {Version: successor(t, cl, v, nil)}}}
		plan, err := cl.PlanRelease(t.Context(), v.App, spec)
		if err != nil {
			return err
		}
		_, err = cl.CreateRelease(t.Context(), v.App, wire.ReleaseRequest{AppSpec: spec, Base: plan.Base})
		return err
	}
	for _, tc := range []struct {
		name string
		move func(*testing.T, *wire.Version) error
		want int
	}{
		{"release", release, 4},
		{"update", update(map[string]any{"min_instances": 0}), 4},
		{"shared", update(map[string]any{"min_instances": 0, "concurrency": 8}), 2},
		{"lower-max", update(map[string]any{"min_instances": 0, "max_instances": 1}), 1},
		{"alias", alias(wire.AliasChange{Version: 2}, nil), 4},
		{"canary", alias(wire.AliasChange{Version: 1, Other: 2, OtherWeight: 0.1}, nil), 2},
		{"broken", alias(wire.AliasChange{Version: 2}, map[string]string{program.EnvInit: program.InitError}), 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			// Two instances on each node are busy.
			spec := steady()
			spec.Concurrency, spec.MinInstances, spec.MaxInstances, spec.MaxQueued = 1, 4, 4, new(uint32(0))
			v := deploy(t, c, tc.name, "conformance", spec)
			testenv.Until(t, "the instances are ready", func() bool { return instances(v, 1) == 4 })
			ctx, cancel := context.WithCancel(t.Context())
			var calls sync.WaitGroup
			for range 4 {
				calls.Go(func() {
					for ctx.Err() == nil { // a full node may refuse it
						_, _ = cl.Invoke(ctx, order(tc.name, program.Input{Op: program.OpWait}))
					}
				})
			}
			defer calls.Wait()
			defer cancel()
			testenv.Until(t, "the calls run", func() bool {
				key := executor.Key{App: v.App, Function: v.Function, Version: 1}
				return c.Nodes[0].Executor().Load(key).InFlight+c.Nodes[1].Executor().Load(key).InFlight == 4
			})
			v.Spec.MinInstances = 0
			if err := tc.move(t, v); err != nil {
				t.Fatal(err)
			}
			if got := instances(v, 2); got != tc.want {
				t.Errorf("the new version has %d instances, want %d", got, tc.want)
			}
		})
	}
}

// traffic is a stream of calls and the versions allowed to serve them.
type traffic struct {
	cluster *nodetest.Cluster
	http    http.Client

	mu      sync.Mutex
	allowed [][]uint64 // guarded by mu; by epoch, what may answer a call within it
	calls   atomic.Int64
	answers sync.Map // version → true
}

// epoch starts a period in which the given versions may serve calls.
func (tr *traffic) epoch(versions ...uint64) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.allowed = append(tr.allowed, versions)
}

// call sends one call, bypassing the client library to avoid its retries.
func (tr *traffic) call(ctx context.Context, entry *nodetest.Node) error {
	body, err := json.Marshal(program.Input{Op: program.OpEcho})
	if err != nil {
		return err
	}
	tr.mu.Lock()
	first := len(tr.allowed) - 1
	tr.mu.Unlock()
	url := "http://" + entry.APIAddr().String() + "/v1/functions/steady/invocations"
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+tr.cluster.Token)
	resp, err := tr.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		return fmt.Errorf("status %d: %s: %w", resp.StatusCode, answer, err)
	}
	key, err := state.ParseVersionKey(resp.Header.Get(wire.HeaderVersion))
	if err != nil {
		return err
	}
	tr.mu.Lock()
	may := slices.Concat(tr.allowed[first:]...)
	tr.mu.Unlock()
	if !slices.Contains(may, uint64(key.Number)) {
		return fmt.Errorf("version %d answered, want one of %v", key.Number, may)
	}
	tr.answers.Store(uint64(key.Number), true)
	tr.calls.Add(1)
	return nil
}

// flow waits for more calls to complete.
func (tr *traffic) flow(t *testing.T) {
	t.Helper()
	from := tr.calls.Load()
	testenv.Poll(t, func() error {
		if n := tr.calls.Load() - from; n < 40 {
			return fmt.Errorf("%d calls", n)
		}
		return nil
	})
}

// turn moves "live" under load. The old versions may serve calls until every node has
// seen the change.
func (tr *traffic) turn(t *testing.T, move func() (*wire.Alias, error), old, next []uint64) {
	t.Helper()
	tr.epoch(slices.Concat(old, next)...)
	alias, err := move()
	if err != nil {
		t.Fatal(err)
	}
	testenv.Poll(t, func() error {
		for _, n := range tr.cluster.Nodes {
			a := n.Cluster().View().Function("default", "steady").Alias(state.Live)
			if a.Revision < alias.Revision {
				return fmt.Errorf("%s is at revision %d of %d", n.Config.Name, a.Revision, alias.Revision)
			}
		}
		return nil
	})
	tr.epoch(next...)
	tr.flow(t)
}

func TestNoCallFailsWhileVersionsChange(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3)
	cl := c.Client()
	defer cl.Close()
	v := deploy(t, c, "steady", "conformance", steady())
	tr := &traffic{cluster: c}
	tr.epoch(v.Number)
	testenv.Poll(t, func() error { // every node has heard of it
		for _, n := range c.Nodes {
			if n.Cluster().View().Function("default", "steady") == nil {
				return errors.New("not everywhere")
			}
		}
		return nil
	})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var callers sync.WaitGroup
	for i := range 6 {
		callers.Go(func() {
			for ctx.Err() == nil {
				// Let a call in flight finish.
				if err := tr.call(t.Context(), c.Nodes[i%len(c.Nodes)]); err != nil {
					t.Errorf("through %s: %v", c.Nodes[i%len(c.Nodes)].Config.Name, err)
					return
				}
			}
		})
	}
	defer callers.Wait()
	defer cancel()
	tr.flow(t)

	put := func(change wire.AliasChange) func() (*wire.Alias, error) {
		return func() (*wire.Alias, error) { return cl.PutAlias(t.Context(), "default", "steady", "live", change, 0) }
	}
	back := func() (*wire.Alias, error) {
		return cl.Rollback(t.Context(), "default", "steady", wire.RollbackRequest{})
	}
	live := v.Number
	for range 2 {
		// Switch to a new version, a weighted pair, its second version, and back.
		first := successor(t, cl, v, nil)
		tr.turn(t, put(wire.AliasChange{Version: first}), []uint64{live}, []uint64{first})
		second := successor(t, cl, v, map[string]string{"A": "1"})
		tr.turn(t, put(wire.AliasChange{Version: first, Other: second, OtherWeight: 0.1}), []uint64{first}, []uint64{first, second})
		tr.turn(t, put(wire.AliasChange{Version: first, Other: second, OtherWeight: 0.6}), []uint64{first, second}, []uint64{first, second})
		tr.turn(t, put(wire.AliasChange{Version: second}), []uint64{first, second}, []uint64{second})
		tr.turn(t, back, []uint64{second}, []uint64{first})
		live = first
	}
	for n := range live + 1 { // the second rollback's target is the newest but one
		if _, ok := tr.answers.Load(n + 1); !ok {
			t.Errorf("version %d never answered", n+1)
		}
	}
	t.Logf("%d calls", tr.calls.Load())
}
