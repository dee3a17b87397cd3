package deploy

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/node/invoke"
)

const (
	// warmTimeout is how long traffic waits for the instances of a new version, once their nodes have prepared it.
	warmTimeout = time.Minute
	// warmPoll is how often Warm asks for progress, which also renews its request.
	warmPoll = 100 * time.Millisecond
	// progressPoll is how often it asks whether the nodes are still preparing the code.
	progressPoll = 5 * time.Second
	// askTimeout bounds a request to one node. None of them waits for a start.
	askTimeout = 2 * time.Second
	// inUseFor is how long after its last call an instance counts as needed.
	inUseFor = 5 * time.Second
)

// Move describes traffic that is about to reach a version.
type Move struct {
	// From is the alias before the move, or nil if it is new.
	From *state.Alias
	To   *state.Version
	// Weight is the part of the alias's calls that To will get, up to 1.
	Weight float64
}

// ToLive returns the move of all calls to a version, from the alias "live" as it is in view.
func ToLive(view *state.View, to *state.Version) Move {
	move := Move{To: to, Weight: 1}
	if f := view.Function(to.Key.App, to.Key.Function); f != nil {
		move.From = f.Alias(state.Live)
	}
	return move
}

// needRequest asks how many instances would replace those that a node is using.
type needRequest struct {
	Outgoing []executor.Key
	// Concurrency is that of the new version, or 0 for the default.
	Concurrency int
}

// Warm starts as many instances of a version as its coming traffic is using now, and waits for
// them. view must contain the version, which need not be committed. A node that is full, fails
// or is too slow does not prevent the move, because the move may be what repairs the function.
func (s *Instances) Warm(ctx context.Context, view *state.View, move Move) {
	if move.From == nil || runtimeinfo.Of(move.To.Config.GetRuntime()).Code == runtimeinfo.Site {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, executor.LongestPreparation)
	defer cancel()
	plan := spread(s.needs(ctx, move), s.runners(view, move.To))
	for node, n := range plan {
		endLoan := s.Lend(node, move.To)
		defer endLoan()
		if spec, _ := invoke.SpecOn(view, node, move.To); spec.Max > 0 {
			plan[node] = min(n, spec.Max)
		}
	}
	prepared := time.Now()
	asked := prepared
	for !s.warmOnce(ctx, move.To, plan) {
		if time.Since(asked) > progressPoll {
			if s.anyPrepares(ctx, move.To, plan) {
				prepared = time.Now()
			}
			asked = time.Now()
		}
		if time.Since(prepared) > warmTimeout || !backoff.Sleep(ctx, warmPoll) {
			s.Logger.Warn().Str("function", move.To.Key.String()).Msg("stopped waiting for the instances of a new version")
			return
		}
	}
}

// needs returns the instances that the traffic of a move needs, by the node that serves it now.
func (s *Instances) needs(ctx context.Context, move Move) map[state.NodeID]int {
	req := needRequest{Concurrency: int(move.To.Config.GetConcurrency())}
	for _, number := range []state.VersionNumber{move.From.Version, move.From.Other} {
		key := move.To.Key
		key.Number = number
		req.Outgoing = append(req.Outgoing, invoke.KeyOf(key))
	}
	needs := map[state.NodeID]int{}
	for _, r := range s.need.Live(ctx, req) {
		if n := int(math.Ceil(float64(r.Reply) * move.Weight)); r.Err == nil && n > 0 {
			needs[r.Member.ID] = n
		}
	}
	return needs
}

// needHere counts the instances in use. Those left over from a spike need no replacement, and
// a version with a higher concurrency needs fewer.
func (s *Instances) needHere(_ context.Context, req needRequest) (int, error) {
	instances := 0
	slots := 0
	for _, in := range s.Executor.Instances() {
		recentlyUsed := in.State == executor.StateReady && time.Since(in.LastUsed) < inUseFor
		inUse := in.State == executor.StateBusy || recentlyUsed
		if inUse && slices.Contains(req.Outgoing, in.Key) {
			instances++
			slots += s.Executor.Load(in.Key).Concurrency
		}
	}
	if req.Concurrency > 0 {
		instances = min(instances, (slots+req.Concurrency-1)/req.Concurrency)
	}
	return instances, nil
}

// spread places the needed instances on runners, without raising their number. Nodes keep their
// own where possible. The first runner always gets some, because it has checked the version.
func spread(needs map[state.NodeID]int, runners []state.NodeID) map[state.NodeID]int {
	if len(runners) == 0 {
		return nil
	}
	chosen := slices.Clone(runners)
	slices.SortStableFunc(chosen[1:], func(a, b state.NodeID) int { return cmp.Compare(needs[b], needs[a]) })
	chosen = chosen[:min(len(chosen), len(needs))]
	var moved []int
	for _, node := range slices.Sorted(maps.Keys(needs)) {
		if !slices.Contains(chosen, node) {
			moved = append(moved, needs[node])
		}
	}
	plan := map[state.NodeID]int{}
	for _, node := range chosen {
		plan[node] = needs[node]
		if plan[node] == 0 {
			plan[node] = moved[0]
			moved = moved[1:]
		}
	}
	return plan
}

// warmOnce asks each node of a plan for its instances, and reports whether all have finished.
func (s *Instances) warmOnce(ctx context.Context, ver *state.Version, plan map[state.NodeID]int) bool {
	var asked sync.WaitGroup
	var starting atomic.Bool
	for node, n := range plan {
		req := newStartRequest(ver)
		req.Instances = n
		asked.Go(func() {
			done, err := s.warm.Ask(ctx, node, req)
			if err != nil {
				s.Logger.Debug().Str("peer", string(node)).Err(err).Msg("node did not warm up")
			} else if !done {
				starting.Store(true)
			}
		})
	}
	asked.Wait()
	return !starting.Load()
}

// warmHere starts instances on this node, and reports whether it has finished. It does not wait.
func (s *Instances) warmHere(_ context.Context, req startRequest) (done bool, _ error) {
	spec, err := s.specOf(s.Cluster.View(), req)
	if err != nil {
		return false, err
	}
	return s.Executor.WarmSpare(&spec, req.Instances)
}
