package state

import (
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/language"
	"github.com/covey-dev/covey/internal/runtimeinfo"
)

// The defaults of a version with preload. Its workers share one memory limit, which holds about 60
// of them after an import of boto3 or pandas.
const (
	PreloadConcurrency = 64
	PreloadMemory      = 3 * DefaultMemory
)

// MayPreload reports whether a version's other settings allow preload. For a Lambda package, they
// may not show its language.
func MayPreload(cfg *clusterpb.VersionConfig) bool { return preloadObstacle(cfg) == "" }

// Preloads reports whether a version's workers are forks of one import. For tasks that needs no setting, and a concurrency of 1 turns it off.
func Preloads(cfg *clusterpb.VersionConfig) bool {
	implied := runtimeinfo.ServesTasks(cfg.GetHandler()) && cfg.GetConcurrency() != 1 && MayPreload(cfg)
	return cfg.GetPreload() || implied
}

// WithoutPreloadDefaults returns a copy of cfg without the default values that depend on preload, so
// that an update of preload takes the other ones. Otherwise a Lambda function that turns it off would get 64 threads.
func WithoutPreloadDefaults(cfg *clusterpb.VersionConfig) *clusterpb.VersionConfig {
	defaults := WithDefaults(&clusterpb.VersionConfig{Runtime: cfg.GetRuntime(), Handler: cfg.GetHandler(), Preload: cfg.GetPreload()})
	c := proto.CloneOf(cfg)
	if c.Concurrency == defaults.Concurrency {
		c.Concurrency = 0
	}
	if c.MemoryIsDefault {
		c.MemoryBytes = 0
	}
	return c
}

// preload validates the setting of that name.
func (p *problems) preload(cfg *clusterpb.VersionConfig) {
	if !cfg.GetPreload() {
		return
	}
	if obstacle := preloadObstacle(cfg); obstacle != "" {
		p.check(false, "preload forks the workers of a Python handler, but %s; remove preload", obstacle)
		return
	}
	p.check(cfg.GetConcurrency() > 1, "preload forks a worker for each concurrent call, but concurrency is 1; raise or remove concurrency")
}

// preloadObstacle returns why a version cannot have preload, or "".
func preloadObstacle(cfg *clusterpb.VersionConfig) string {
	base, _ := language.Parse(cfg.GetBase()) // problems.base reports an error
	switch {
	case !runtimeinfo.Of(cfg.GetRuntime()).Preloads:
		fitting := runtimeinfo.Names(func(t runtimeinfo.Traits) bool { return t.Preloads })
		return "the runtime is " + clip(cfg.GetRuntime()) + ", not " + runtimeinfo.Either(fitting)
	case base.Name != "" && base.Name != language.Python:
		return "the base is " + base.String()
	case IsImage(cfg):
		return "an image starts its own runtime client"
	case cfg.GetJob():
		return "each job has an instance to itself"
	}
	return ""
}
