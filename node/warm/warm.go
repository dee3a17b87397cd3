// Package warm keeps functions warm across restarts and lost nodes.
//
// While a node leads, it collects what each function's traffic needs, and stores that as the function's
// estimate; package assign decides what to store. Each executor then prewarms its share. A node that is about
// to stop or drain also asks its successors directly, which needs no quorum.
//
// No call waits for any of this. See executor/DESIGN.md.
package warm

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/node/invoke"
	"github.com/covey-dev/covey/scheduler"
	"github.com/covey-dev/covey/scheduler/assign"
)

const (
	// reportEvery is how often the leader asks the nodes for their demand.
	reportEvery = 3 * time.Second
	// batchEstimates keeps a command small, so that it does not stall other writes.
	batchEstimates = 512
)

// Config wires a [Keeper]. All fields are required.
type Config struct {
	Cluster   *cluster.Cluster
	Executor  *executor.Executor
	Scheduler *scheduler.Scheduler
	// HandOverTimeout is how long this node goes on serving while its successors start their instances.
	HandOverTimeout time.Duration
	Logger          zerolog.Logger
}

// Keeper is a node's part in keeping functions warm. It is safe for concurrent use.
type Keeper struct {
	cfg      Config
	demand   *query.Query[struct{}, []capacity.Demand]
	takeOver *query.Query[[]handed, []executor.Takeover]
	handOver *query.Query[struct{}, struct{}]
	// leaving counts the handovers in progress. Meanwhile this node takes over from no other.
	leaving atomic.Int32
}

// New returns a Keeper that also answers other nodes. Call it before the cluster runs.
func New(cfg Config) *Keeper {
	k := &Keeper{cfg: cfg}
	k.demand = query.New(cfg.Cluster, "Demand", query.Voter, query.Timeout, func(context.Context, struct{}) ([]capacity.Demand, error) {
		return cfg.Executor.TakeDemand(), nil
	})
	k.takeOver = query.New(cfg.Cluster, "TakeOver", query.Member, query.Timeout, k.takeOverHere)
	k.handOver = query.New(cfg.Cluster, "HandOver", query.Voter, drainHandOver, func(ctx context.Context, _ struct{}) (struct{}, error) {
		k.HandOver(ctx)
		return struct{}{}, nil
	})
	return k
}

// Lead maintains the estimates until ctx is done, which should coincide with losing leadership.
func (k *Keeper) Lead(ctx context.Context) {
	c := k.cfg.Cluster
	var ledger assign.Ledger
	began := time.Now()
	answered := map[state.NodeID]time.Time{}
	gone := func(node state.NodeID) bool {
		return c.Draining(node) || min(time.Since(began), time.Since(answered[node])) >= assign.UnreachableAfter
	}
	for backoff.Sleep(ctx, reportEvery) {
		reports := map[state.NodeID][]capacity.Demand{}
		for _, r := range k.demand.Live(ctx, struct{}{}) {
			if r.Err == nil && !c.Draining(r.Member.ID) { // or its calls would count there and on its successor
				reports[r.Member.ID] = r.Reply
				answered[r.Member.ID] = time.Now()
			}
		}
		view := c.View()
		maps.DeleteFunc(answered, func(node state.NodeID, _ time.Time) bool { return view.Member(node) == nil })
		changed := ledger.Estimates(assign.Round{
			View: view, Now: time.Now(), Reports: reports, Gone: gone,
			Runners: func(ver *state.Version) []state.NodeID { return k.runners(view, ver) },
		})
		for batch := range slices.Chunk(changed, batchEstimates) {
			err := c.Submit(ctx, &clusterpb.Command{Op: &clusterpb.Command_PutAssignments{PutAssignments: &clusterpb.PutAssignments{Estimates: batch}}})
			if err != nil {
				k.cfg.Logger.Debug().Err(err).Msg("estimates were not stored")
				break
			}
		}
	}
}

// runners returns the nodes that may get a version's calls, in the order in which entry nodes try them.
func (k *Keeper) runners(view *state.View, ver *state.Version) []state.NodeID {
	return slices.DeleteFunc(k.cfg.Scheduler.Runners(ver, invoke.AssignmentOf(view, ver)), k.cfg.Cluster.Draining)
}
