package state

import (
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/runtimeinfo"
)

// The defaults of durable functions and of their apps' limits. All but the timeout are AWS Lambda's.
const (
	DefaultDurableTimeout   = 366 * 24 * time.Hour
	DefaultDurableRetention = 14 * 24 * time.Hour
	DefaultExecutions       = 1_000_000
	DefaultHistoryBytes     = 100 << 20
)

// DurableExtension is how long its steps can keep one invocation running beyond the version's timeout.
const DurableExtension = time.Hour

// maxVersions bounds a function whose open executions keep old versions from being pruned.
const maxVersions = 2000

// durable validates the settings of a durable version.
func (p *problems) durable(cfg *clusterpb.VersionConfig) {
	if !cfg.GetDurable() {
		return
	}
	p.check(min(cfg.GetDurableTimeoutMs(), cfg.GetDurableRetentionMs()) > 0, "durableTimeout or durableRetention is missing")
	p.check(!cfg.GetJob(), "a job cannot be durable; divide its work into steps and remove job: true")
	p.check(!runtimeinfo.Of(cfg.GetRuntime()).WebServer, "a web server cannot be durable; let it invoke a durable function")
}

// Durable reports whether some and whether all of the versions that a qualifier stands for are
// durable. The two differ for a weighted alias.
func (v *View) Durable(app AppName, name FunctionName, qualifier string) (some, all bool) {
	durable := func(pick float64) bool {
		ver, err := v.Resolve(app, name, qualifier, pick)
		return err == nil && ver.Config.GetDurable()
	}
	first := durable(0)
	second := durable(1)
	return first || second, first && second
}
