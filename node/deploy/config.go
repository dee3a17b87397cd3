package deploy

import (
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/feature"
)

// CompleteConfig returns a copy of a new version's settings, with the defaults and the app's network rules applied.
func CompleteConfig(view *state.View, app state.AppName, cfg *clusterpb.VersionConfig) *clusterpb.VersionConfig {
	cfg = state.WithDefaults(cfg)
	// The user has not asked for these, so they must not make a deploy fail during an upgrade.
	cfg.InheritsGroup = view.RefuseFeatures(feature.Used(&clusterpb.VersionConfig{InheritsGroup: true})) == nil
	cfg.ExactValues = cfg.ExactValues && view.RefuseFeatures(feature.Used(&clusterpb.VersionConfig{ExactValues: true})) == nil
	return view.WithNetworkRules(app, cfg)
}
