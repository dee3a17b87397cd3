package appconfig

import (
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/setting"
)

// The limits that checkOtherRanges shares with the declarations in Function.
const (
	maxTimeout    = 15 * setting.Minute // as on Lambda
	maxJobTimeout = 24 * setting.Hour
	maxInstances  = 100_000
)

// CheckRanges reports every setting of a new version that its declaration does not allow. The leader
// calls it, because the node that took the request may run another build. Never use it on a stored version.
func CheckRanges(cfg *clusterpb.VersionConfig) error {
	errs := errdefs.Problems{checkOtherRanges(cfg)}
	for _, s := range Function(cfg) {
		err := s.Check()
		errs.Check(err == nil, "%s: %w", s.Name, err)
	}
	return errs.Err()
}

// checkOtherRanges checks the ranges that no single setting can declare.
func checkOtherRanges(cfg *clusterpb.VersionConfig) error {
	var errs errdefs.Problems
	errs.Check(cfg.GetJob() || cfg.GetTimeoutMs() <= maxTimeout, "--timeout is %v, but a call may take at most %v; to run for up to %v, set job: true",
		setting.Millis(cfg.GetTimeoutMs()), setting.Millis(maxTimeout), setting.Millis(maxJobTimeout))
	for _, w := range cfg.GetProvisioned() {
		errs.Check(w.GetCount() <= maxInstances, "provisioned.count: must be at most %d, not %d", maxInstances, w.GetCount())
	}
	return errs.Err()
}
