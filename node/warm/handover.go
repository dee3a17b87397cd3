package warm

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/node/invoke"
)

const (
	// pollEvery is how often a node asks its successors for their progress, which also renews its request.
	pollEvery = 100 * time.Millisecond
	// gossipWait is how long it waits to hear from gossip that a successor is warm. The entry nodes learn it the same way.
	gossipWait = time.Second
	// drainHandOver bounds the handover of a node that an operator drains.
	drainHandOver = time.Minute
)

// handed asks a successor for instances of a version.
type handed struct {
	Key       state.VersionKey
	Instances int
}

// succession is the handover of one version.
type succession struct {
	handed
	hash  uint64
	inUse bool
	// nodes holds the successor, and then those to ask if it declines.
	nodes     []state.NodeID
	takenOver time.Time
}

// AskToHandOver makes a node run [Keeper.HandOver], and waits for it. A node that is down is skipped.
func (k *Keeper) AskToHandOver(ctx context.Context, node state.NodeID) {
	if !k.cfg.Cluster.Alive(node) {
		return
	}
	if _, err := k.handOver.Ask(ctx, node, struct{}{}); err != nil {
		k.cfg.Logger.Debug().Str("peer", string(node)).Err(err).Msg("node did not hand over its instances")
	}
}

// HandOver has other nodes start instances in place of this node's, and blocks until they are ready, until no node
// is left to ask, or for Config.HandOverTimeout. This node goes on serving meanwhile.
func (k *Keeper) HandOver(ctx context.Context) {
	k.leaving.Add(1)
	defer k.leaving.Add(-1)
	ctx, cancel := context.WithTimeout(ctx, k.cfg.HandOverTimeout)
	defer cancel()
	open := k.successions()
	if len(open) > 0 {
		k.cfg.Logger.Info().Int("versions", len(open)).Msg("serving until other nodes are warm")
	}
	for {
		// The versions with callers go first, because the time may not suffice for all.
		asked := slices.DeleteFunc(slices.Clone(open), func(s *succession) bool { return !s.inUse })
		if len(asked) == 0 {
			asked = open
		}
		k.askSuccessors(ctx, asked)
		open = slices.DeleteFunc(open, k.finished)
		if len(open) == 0 {
			return
		}
		if !backoff.Sleep(ctx, pollEvery) {
			k.cfg.Logger.Warn().Int("versions", len(open)).Str("function", open[0].Key.String()).Msg("stopped waiting for other nodes to become warm")
			return
		}
	}
}

// successions returns this node's versions that are worth handing over, and that another node may run.
func (k *Keeper) successions() (all []*succession) {
	view := k.cfg.Cluster.View()
	self := k.cfg.Cluster.ID()
	for _, d := range k.cfg.Executor.InUse() {
		key := state.VersionKey{App: state.AppName(d.App), Function: state.FunctionName(d.Function), Number: state.VersionNumber(d.Version)}
		ver := view.Version(key)
		if ver == nil || ver.Config.GetJob() {
			continue
		}
		spec, _ := invoke.SpecOn(view, self, ver)
		if remembered := spec.Warm > 0 && !spec.Spare; d.Need == 0 && !remembered {
			continue
		}
		s := &succession{handed: handed{key, max(min(d.Need, d.Ready), 1)}, hash: ver.Hash, inUse: d.Need > 0}
		var cold []state.NodeID
		for _, node := range k.runners(view, ver) {
			switch {
			case node == self:
			case k.cfg.Scheduler.IsWarm(node, ver.Hash):
				s.nodes = append(s.nodes, node)
			default:
				cold = append(cold, node)
			}
		}
		s.nodes = append(s.nodes, cold...)
		if len(s.nodes) > 0 {
			all = append(all, s)
		}
	}
	return all
}

// askSuccessors asks each successor once, and records the answers. A node that does not answer has declined.
func (k *Keeper) askSuccessors(ctx context.Context, open []*succession) {
	byNode := map[state.NodeID][]*succession{}
	for _, s := range open {
		byNode[s.nodes[0]] = append(byNode[s.nodes[0]], s)
	}
	var asking sync.WaitGroup
	defer asking.Wait()
	for node, successions := range byNode {
		asking.Go(func() {
			var request []handed
			for _, s := range successions {
				request = append(request, s.handed)
			}
			answers, _ := k.takeOver.Ask(ctx, node, request)
			for i, s := range successions {
				switch {
				case i >= len(answers) || answers[i] == executor.Declined:
					s.nodes = s.nodes[1:]
					s.takenOver = time.Time{}
				case answers[i] == executor.TakenOver && s.takenOver.IsZero():
					s.takenOver = time.Now()
				}
			}
		})
	}
}

func (k *Keeper) finished(s *succession) bool {
	if len(s.nodes) == 0 {
		return true
	}
	return !s.takenOver.IsZero() && (k.cfg.Scheduler.IsWarm(s.nodes[0], s.hash) || time.Since(s.takenOver) > gossipWait)
}

// takeOverHere starts instances in place of another node's, and returns the progress of each version. It does not wait.
func (k *Keeper) takeOverHere(_ context.Context, request []handed) ([]executor.Takeover, error) {
	c := k.cfg.Cluster
	if k.leaving.Load() > 0 || c.Draining(c.ID()) {
		return nil, nil
	}
	view := c.View()
	answers := make([]executor.Takeover, len(request))
	for i, h := range request {
		ver := view.Version(h.Key)
		if ver == nil {
			continue
		}
		if spec, ok := invoke.SpecOn(view, c.ID(), ver); ok {
			answers[i] = k.cfg.Executor.TakeOver(&spec, h.Instances)
		}
	}
	return answers, nil
}
