package inspect

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/ops/telemetry/history"
)

const (
	// depthEvery is how often the events leader samples the queues.
	depthEvery = 10 * time.Second
	// maxDepths limits the minutes of all queues together. It takes 20 MiB, and holds a day of 350 queues that are never empty.
	maxDepths = 500_000
)

// FailedAttempts merges what the nodes that respond remember of a call's failed attempts.
func (in *Inspector) FailedAttempts(ctx context.Context, app, id string) []wire.FailedAttempt {
	all := []wire.FailedAttempt{}
	for _, r := range in.attempts.Live(ctx, recordRequest{app, id}) {
		for _, a := range r.Reply {
			a.Node = r.Member.Name
			all = append(all, a)
		}
	}
	slices.SortFunc(all, func(a, b wire.FailedAttempt) int { return a.Start.Compare(b.Start) })
	return all
}

func (in *Inspector) ownAttempts(req recordRequest) []wire.FailedAttempt {
	return in.cfg.History.FailedAttempts(req.App, req.RequestID)
}

// Depths merges the samples of a queue. Each node has those of the times when it led.
func (in *Inspector) Depths(ctx context.Context, queue string) []wire.Depth {
	var all []wire.Depth
	for _, r := range in.depths.Live(ctx, queue) {
		all = append(all, r.Reply...)
	}
	slices.SortFunc(all, func(a, b wire.Depth) int { return a.Start.Compare(b.Start) })
	merged := []wire.Depth{}
	for _, d := range all {
		merged = addDepth(merged, d)
	}
	return merged
}

// SampleDepths keeps a day of the queues' lengths in memory, until ctx is done.
func (in *Inspector) SampleDepths(ctx context.Context) error {
	for backoff.Sleep(ctx, depthEvery) {
		queues, leads := in.cfg.Events.Depths()
		if leads {
			queues = in.withLags(ctx, queues)
		}
		in.sampled.add(queues, in.cluster.Clock().Now())
	}
	return nil
}

// withLags adds the events that wait on other servers to the ready messages of their queues.
func (in *Inspector) withLags(ctx context.Context, queues []*eventspb.QueueInfo) []*eventspb.QueueInfo {
	for _, s := range in.cfg.Connections.Statuses(ctx, "") {
		for _, f := range s.Feeds {
			if at := slices.IndexFunc(queues, func(q *eventspb.QueueInfo) bool { return q.GetQueue() == f.StoredName() }); at >= 0 {
				queues[at].Ready += f.Lag
			} else {
				queues = append(queues, &eventspb.QueueInfo{Queue: f.StoredName(), Ready: f.Lag})
			}
		}
	}
	return queues
}

// addDepth adds a sample that is not older than the others.
func addDepth(all []wire.Depth, d wire.Depth) []wire.Depth {
	if len(all) == 0 || all[len(all)-1].Start.Before(d.Start) {
		return append(all, d)
	}
	last := &all[len(all)-1]
	last.Unfinished, last.Oldest = max(last.Unfinished, d.Unfinished), max(last.Oldest, d.Oldest)
	return all
}

// depthSamples has the minutes in which each queue had messages.
type depthSamples struct {
	mu      sync.Mutex
	byQueue map[string][]wire.Depth
}

func (s *depthSamples) add(queues []*eventspb.QueueInfo, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byQueue == nil {
		s.byQueue = map[string][]wire.Depth{}
	}
	for _, q := range queues {
		if n := q.GetReady() + q.GetDelayed(); n > 0 {
			var age time.Duration
			if oldest := q.GetOldestUnixMs(); oldest != 0 { // a lag has no age
				age = max(now.Sub(time.UnixMilli(oldest)), 0)
			}
			s.byQueue[q.GetQueue()] = addDepth(s.byQueue[q.GetQueue()], wire.Depth{Start: now.UTC().Truncate(time.Minute), Unfinished: n, Oldest: wire.Duration(age)})
		}
	}
	share := maxDepths / max(len(s.byQueue), 1)
	for queue, all := range s.byQueue {
		for len(all) > 0 && (len(all) > share || now.Sub(all[0].Start) > history.Retention) {
			all = all[1:]
		}
		s.byQueue[queue] = all
	}
	maps.DeleteFunc(s.byQueue, func(_ string, all []wire.Depth) bool { return len(all) == 0 })
}

func (s *depthSamples) of(queue string) []wire.Depth {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.byQueue[queue])
}
