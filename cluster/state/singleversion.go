package state

import (
	"slices"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// This file is about versions with VersionConfig.single_version; see docs/internals/platforms.md.

// IsStateBucket reports whether any version of the app's functions keeps its data in a bucket.
func (v *View) IsStateBucket(app AppName, bucket string) bool {
	uses := func(ver *Version) bool { return ver.Config.GetStateBucket() == bucket }
	return bucket != "" && slices.ContainsFunc(v.StoredFunctions(app), func(f *Function) bool { return slices.ContainsFunc(f.Versions, uses) })
}

// IsLive reports whether a version is the first of its function's alias Live.
func (v *View) IsLive(key VersionKey) bool {
	f := v.Function(key.App, key.Function)
	return f != nil && f.Alias(Live).Version == key.Number
}

// Sidelined reports whether a version must not run, because it may run only while it is live, and is not.
func (v *View) Sidelined(ver *Version) bool {
	return ver.Config.GetSingleVersion() && !v.IsLive(ver.Key)
}

// runsAlone reports whether any of the versions may run only while it is live. It skips those that do not exist, and f may be nil.
func (f *Function) runsAlone(numbers ...VersionNumber) bool {
	return f != nil && slices.ContainsFunc(numbers, func(n VersionNumber) bool {
		ver := f.Version(n)
		return ver != nil && ver.Config.GetSingleVersion()
	})
}

// oneVersion refuses a feature that needs two running versions, if refused is set.
func (p *problems) oneVersion(refused bool, function, feature, remedy string) {
	p.check(!refused, "%s has state, so it runs only its live version, and cannot %s; %s", clip(function), feature, remedy)
}

// The remedies of oneVersion.
const (
	remedyRollback = "deploy to all its traffic at once, and undo that with `covey rollback`"
	remedyPreview  = "to try a version, deploy it to another app with --app, where it has its own data"
)

func (p *problems) singleVersionDeploy(v *View, op *clusterpb.Deploy) {
	hasLive := v.Function(AppName(op.GetApp()), FunctionName(op.GetName())) != nil
	p.oneVersion(hasLive && op.GetKeepLive() && op.GetConfig().GetSingleVersion(), op.GetName(), "be deployed with --keep-live", remedyPreview)
}

func (p *problems) singleVersionAlias(f *Function, a *clusterpb.Alias) {
	if f == nil {
		return
	}
	version := VersionNumber(a.GetVersion())
	if version == 0 {
		version = f.Newest().Key.Number
	}
	if AliasName(a.GetName()) == Live {
		p.singleVersionSplit(f, version, VersionNumber(a.GetOther()))
		return
	}
	p.oneVersion(f.runsAlone(version, VersionNumber(a.GetOther())), string(f.Name), "have another alias than live",
		"`covey rollback` needs none, and "+remedyPreview)
}

func (p *problems) singleVersionSplit(f *Function, version, other VersionNumber) {
	if other != 0 && f != nil {
		p.oneVersion(f.runsAlone(version, other), string(f.Name), "split its traffic", remedyRollback)
	}
}

// singleVersionTrigger refuses a trigger that would stay with a version after the next deploy. It goes by the newest
// version, because a release may make that live together with the trigger.
func (p *problems) singleVersionTrigger(v *View, t *clusterpb.Trigger) {
	f := v.StoredFunction(FunctionKey{App: AppName(t.GetApp()), Name: FunctionName(t.GetFunction())})
	pinned := t.GetQualifier() != "" && AliasName(t.GetQualifier()) != Live
	if pinned && f != nil {
		p.oneVersion(f.Newest().Config.GetSingleVersion(), t.GetFunction(), "have a trigger on :"+clip(t.GetQualifier()), "name the function alone")
	}
}
