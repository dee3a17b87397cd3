package deploy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/executor/runtimes"
	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/node/invoke"
)

const (
	// maxPrefetchBytes limits the small packages that a node prefetches, which in most clusters is all of
	// them, and likewise the large ones. Other code is prepared before its first start.
	maxPrefetchBytes = 1 << 30
	// codeRetry is the delay before retrying a failed prefetch.
	codeRetry = 10 * time.Second
)

// Prefetch fetches and prepares the code of aliased versions that may run here.
// First calls then need not wait, and the node can serve them even if it is cut off.
func (s *Instances) Prefetch(ctx context.Context) error {
	var both errgroup.Group
	for _, large := range []bool{false, true} { // large packages take neither the budget nor the turn of small ones
		p := prefetcher{self: s.Cluster.ID(), large: large, executor: s.Executor, log: s.Logger}
		both.Go(func() error {
			return s.Cluster.Watch(ctx, codeRetry, func(view *state.View) bool { return p.fetch(ctx, view) })
		})
	}
	return both.Wait()
}

// prefetcher prepares each small package, or each large one, once.
type prefetcher struct {
	self     state.NodeID
	large    bool
	executor interface {
		Prepare(context.Context, *executor.Spec) error
		PrepareSharedLayer(ctx context.Context, digest string) error
		Load(executor.Key) capacity.Load
	}
	log zerolog.Logger
	// have holds the prepared code of the last view only, so that deleted code is forgotten.
	have map[string]bool
}

// fetch prepares the view's new code, and reports whether nothing is left to do.
func (p *prefetcher) fetch(ctx context.Context, view *state.View) bool {
	self := view.Member(p.self)
	if self == nil {
		return true
	}
	had := p.have
	p.have = make(map[string]bool, len(had))
	all := true
	budget := uint64(maxPrefetchBytes)
	if sdk := view.SharedLayer().GetDigest(); sdk != "" && !p.large {
		all = had[sdk] || p.executor.PrepareSharedLayer(ctx, sdk) == nil // otherwise each start reports the error
		p.have[sdk] = all
	}
	for _, pkg := range p.packages(view, self) {
		spec, able := invoke.BaseSpec(view, self.ID, pkg.version)
		if !able {
			continue
		}
		fits := pkg.size <= budget
		if fits {
			budget -= pkg.size
		}
		id := fmt.Sprintln(spec.App, spec.Runtime, spec.Base.ID(), spec.Digest, spec.Parts, spec.SharedLayer, spec.Handler)
		if had[id] {
			p.have[id] = true
		}
		if p.have[id] || ctx.Err() != nil {
			continue
		}
		// Once a start has fetched it, the function's own files remain to be compiled.
		if !fits && p.executor.Load(spec.Key).Instances == 0 {
			all = false
			continue
		}
		if err := p.executor.Prepare(ctx, &spec); err != nil {
			p.log.Debug().Str("function", spec.Key.String()).Err(err).Msg("code prefetch failed")
			if !errors.Is(err, runtimes.ErrCode) { // a retry would not repair the code
				all = false
				continue
			}
		}
		p.have[id] = true
	}
	return all
}

// sizedPackage is a version with the bytes that this node would fetch for it.
type sizedPackage struct {
	version *state.Version
	size    uint64
}

// packages returns the aliased versions of the prefetcher's kind, smallest first. Only a start fetches an image.
func (p *prefetcher) packages(view *state.View, self *state.Member) (found []sizedPackage) {
	for _, f := range view.Functions("") {
		for _, ver := range f.Versions {
			if f.Aliased(ver.Key.Number) && !state.IsImage(ver.Config) && state.IsLarge(ver.Config) == p.large {
				found = append(found, sizedPackage{ver, state.StoredSize(self.Artifact(ver.Config))})
			}
		}
	}
	slices.SortStableFunc(found, func(a, b sizedPackage) int { return cmp.Compare(a.size, b.size) })
	return found
}
