package deploy

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/executor/runtimes"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/invoke"
	"github.com/covey-dev/covey/scheduler"
)

// Config wires [Instances]. All fields are required.
type Config struct {
	Cluster   *cluster.Cluster
	Executor  *executor.Executor
	Scheduler *scheduler.Scheduler
	// Lend is keys.Vault.Lend.
	Lend   func(state.NodeID, *state.Version) (end func())
	Logger zerolog.Logger
}

// Instances prepares versions ahead of their calls, on any node. It is safe for concurrent use.
type Instances struct {
	Config
	check    *query.Query[startRequest, string]
	inspect  *query.Query[startRequest, inspectReply]
	proposal *query.Query[uint64, []wire.ProposedSetting]
	warm     *query.Query[startRequest, bool]
	need     *query.Query[needRequest, int]
	unpack   *query.Query[runtimes.Base, baseReply]
	restart  *query.Query[state.FunctionKey, wire.NodeRestart]
	retire   *query.Query[SecretChange, []executor.Holder]

	proposals sync.Map // of this node's recent checks, by the version's nonce
}

// NewInstances returns Instances that also serve other nodes. Call it before the cluster runs.
func NewInstances(cfg Config) *Instances {
	s := &Instances{Config: cfg}
	s.check = query.New(cfg.Cluster, "CheckStart", query.Voter, time.Hour, s.checkHere) // CheckStart sets a shorter limit
	s.inspect = query.New(cfg.Cluster, "InspectCode", query.Voter, time.Hour, s.inspectHere)
	s.proposal = query.New(cfg.Cluster, "StartProposal", query.Voter, query.Timeout, s.proposalHere)
	s.warm = query.New(cfg.Cluster, "Warm", query.Voter, askTimeout, s.warmHere)
	s.need = query.New(cfg.Cluster, "InstancesInUse", query.Voter, askTimeout, s.needHere)
	s.unpack = query.New(cfg.Cluster, "UnpackRuntime", query.Voter, unpackTimeout, s.unpackHere)
	s.restart = query.New(cfg.Cluster, "Restart", query.Voter, restartTimeout, s.restartHere)
	s.retire = query.New(cfg.Cluster, "RetireSecret", query.Voter, query.Timeout, s.retireHere)
	return s
}

// PrepareSDK unpacks and compiles an archive of AWS's SDKs on this node.
func (s *Instances) PrepareSDK(ctx context.Context, digest string) error {
	return s.Executor.PrepareSDK(ctx, digest)
}

const (
	// maxPrefetchBytes limits the code that a node prefetches, which in most clusters
	// is all of it. Other code is fetched on its first call.
	maxPrefetchBytes = 1 << 30
	// codeRetry is the delay before retrying a failed prefetch.
	codeRetry = 10 * time.Second
)

// Prefetch fetches and prepares the code of aliased versions that may run here.
// First calls then need not wait, and the node can serve them even if it is cut off.
func (s *Instances) Prefetch(ctx context.Context) error {
	p := prefetcher{self: s.Cluster.ID(), executor: s.Executor, log: s.Logger}
	return s.Cluster.Watch(ctx, codeRetry, func(view *state.View) bool { return p.fetch(ctx, view) })
}

// prefetcher prepares each piece of code once.
type prefetcher struct {
	self     state.NodeID
	executor interface {
		Prepare(context.Context, *executor.Spec) error
		PrepareSDK(ctx context.Context, digest string) error
	}
	log zerolog.Logger
	// have holds the prepared code of the last view only, so that deleted code is forgotten.
	have map[string]bool
}

// fetch prepares the view's new code, and reports whether all of it succeeded.
func (p *prefetcher) fetch(ctx context.Context, view *state.View) bool {
	self := view.Member(p.self)
	if self == nil {
		return true
	}
	had := p.have
	p.have = make(map[string]bool, len(had))
	all := true
	budget := uint64(maxPrefetchBytes)
	if sdk := view.AWSSDK().GetDigest(); sdk != "" {
		all = had[sdk] || p.executor.PrepareSDK(ctx, sdk) == nil // otherwise each start reports the error
		p.have[sdk] = all
	}
	for _, f := range view.Functions("") {
		for _, ver := range f.Versions {
			// Images are large, so only the start of an instance fetches them.
			if !f.Aliased(ver.Key.Number) || state.IsImage(ver.Config) {
				continue
			}
			artifact := self.Artifact(ver.Config)
			size := artifact.GetSize() + artifact.GetDependencies().GetSize()
			spec, able := invoke.BaseSpec(view, self.ID, ver)
			if !able || size > budget {
				continue
			}
			budget -= size
			id := fmt.Sprintln(spec.App, spec.Runtime, spec.Base.ID(), spec.Digest, spec.Parts, spec.SDK, spec.Handler)
			if had[id] {
				p.have[id] = true
			}
			if p.have[id] || ctx.Err() != nil {
				continue
			}
			if err := p.executor.Prepare(ctx, &spec); err != nil {
				p.log.Debug().Str("function", ver.Key.String()).Err(err).Msg("code prefetch failed")
				if !errors.Is(err, runtimes.ErrCode) { // a retry would not repair the code
					all = false
					continue
				}
			}
			p.have[id] = true
		}
	}
	return all
}
