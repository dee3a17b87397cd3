package deploy

import (
	"slices"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/feature"
)

// A public route withholds the private files of a package if the route or the version is screened; package static does that.
// With neither, the folder is served whole: its version may come from a build that did not store the owner's waivers.
// A bucket has no version, so only its route counts.
//
// Screening every version would be simpler, but then any deploy would keep a cluster from being downgraded. So a route is
// screened when it makes a folder public, and a version only if such a route may be unscreened. Whichever of the two
// comes second thus brings the screening, and aliases, releases and rollbacks need no check of their own.

// ScreenRoute decides whether the definition t, which replaces old, is screened. old may be nil. A rollback must not call
// it, so that a route returns as it was.
func ScreenRoute(view *state.View, old, t *clusterpb.Trigger) {
	if !publishesFiles(t) {
		return
	}
	files, before := t.GetRoute().GetFiles(), old.GetRoute().GetFiles()
	sameFolder := old.GetFunction() == t.GetFunction() && before.GetDir() == files.GetDir()
	wasPublic := publishesFiles(old) && sameFolder && before.GetBucket() == files.GetBucket()
	files.Screened = before.GetScreened() || !wasPublic && canScreen(view)
}

// ScreenVersion decides whether a new version of a function is screened.
func ScreenVersion(view *state.View, app state.AppName, function string, cfg *clusterpb.VersionConfig) {
	if f := view.Function(app, state.FunctionName(function)); f != nil {
		// A change of settings must not take away files that the live version serves.
		if live := f.Version(f.Alias(state.Live).Version).Config; codeOf(live) == codeOf(cfg) {
			cfg.Screened = live.GetScreened()
			return
		}
	}
	unscreened := func(t *clusterpb.Trigger) bool {
		return t.GetFunction() == function && publishesFolder(t) && !t.GetRoute().GetFiles().GetScreened()
	}
	mayReturn := func(r *clusterpb.Release) bool { return slices.ContainsFunc(r.GetTriggers(), unscreened) }
	exposed := slices.ContainsFunc(view.Triggers(app), unscreened) || slices.ContainsFunc(view.Releases(app), mayReturn)
	cfg.Screened = exposed && canScreen(view)
}

func publishesFiles(t *clusterpb.Trigger) bool {
	return t.GetRoute().GetFiles() != nil && !trigger.NeedsCredentials(t)
}

func publishesFolder(t *clusterpb.Trigger) bool {
	return publishesFiles(t) && t.GetRoute().GetFiles().GetDir() != ""
}

// canScreen reports whether every node's build screens files. Until then, deploys go without, so that they work during an upgrade.
func canScreen(view *state.View) bool {
	return view.RefuseFeatures(feature.Used(&clusterpb.StaticFiles{Screened: true})) == nil
}
