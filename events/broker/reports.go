package broker

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
)

const (
	// recoverTimeout is how long unresponsive nodes keep a new leader from delivering
	// unordered messages.
	recoverTimeout = 5 * time.Second
	// recoverBackoff is the delay before querying a node again.
	recoverBackoff = 100 * time.Millisecond
)

// collectLeases implements leaderConfig.recover. It asks dead nodes too, because they may only
// be cut off, until their ordered leases have expired.
func (b *Broker) collectLeases(ctx context.Context, term uint64, adopt adoptFunc, resume func()) bool {
	asking, cancel := context.WithTimeout(ctx, orderedLease)
	defer cancel()
	nodes := b.possibleHolders()
	var slack time.Duration
	for _, node := range nodes {
		slack = max(slack, b.slack(node))
	}
	defer time.AfterFunc(recoverTimeout+slack, resume).Stop()
	var all, live sync.WaitGroup
	var missing atomic.Bool
	for _, node := range nodes {
		live.Add(1)
		done := sync.OnceFunc(live.Done)
		all.Go(func() {
			defer done()
			for asking.Err() == nil {
				if !slices.Contains(b.cfg.Live(), node) {
					done()
				}
				report, err := b.fetchLeases(asking, node, term)
				if err == nil {
					if len(nodes) == 1 {
						report.StoppingMs = 0 // its calls ran nowhere else
					}
					adopt(node, report)
					return
				}
				b.log.Debug().Err(err).Str("peer", node).Msg("failed to collect leases from peer")
				backoff.Sleep(asking, recoverBackoff)
			}
			missing.Store(true)
			if ctx.Err() == nil {
				b.log.Info().Str("peer", node).Msg("waited out the leases of an unreachable node; ordered messages resume")
			}
		})
	}
	live.Wait()
	resume()
	all.Wait()
	return !missing.Load()
}

// possibleHolders returns every node that is known to belong to the cluster.
func (b *Broker) possibleHolders() []string {
	nodes := slices.Clone(b.cfg.Live())
	for _, s := range b.cfg.Group.Servers() {
		nodes = append(nodes, string(s.ID))
	}
	for _, m := range b.group.Members() {
		nodes = append(nodes, string(m.ID))
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

func (b *Broker) fetchLeases(ctx context.Context, node string, term uint64) (*eventspb.HoldingResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, recoverTimeout/3+b.slack(node))
	defer cancel()
	client, err := b.dial(ctx, node)
	if err != nil {
		return nil, err
	}
	return client.Holding(ctx, &eventspb.HoldingRequest{Term: term})
}

// markIdle records that this node stops with no calls running. Otherwise its next run assumes a crash.
func (b *Broker) markIdle() {
	if r := b.held.report(0, ""); len(r.GetHeld()) == 0 && r.GetStoppingMs() == 0 {
		_ = os.WriteFile(filepath.Join(b.cfg.Group.Dir, idleFile), nil, 0o600) // a missing file only costs time
	}
}
