package state

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/runtimeinfo"
)

// WorkerDataLabel is the label of a Worker's version that lists its data, separated by ", ". The entries that start with
// WorkerFiles belong to no instance.
const WorkerDataLabel, WorkerFiles = "worker-data", "R2 bucket "

// WorkerBucket returns the name of the bucket in which a Worker's engine keeps its data. Changing it loses that data.
func WorkerBucket(function FunctionName) string {
	const longest = 63 // as in S3
	name := string(function) + "-state"
	if len(name) <= longest {
		return name
	}
	return fmt.Sprintf("%.56s-%.3x", name, sha256.Sum256([]byte(name)))
}

// HoldsWorkerData reports whether a bucket is the [WorkerBucket] of a function that is a Worker in any version.
func (v *View) HoldsWorkerData(app AppName, bucket string) bool {
	isWorker := func(ver *Version) bool { return runtimeinfo.Of(ver.Config.GetRuntime()).Wrangler }
	return slices.ContainsFunc(v.StoredFunctions(app), func(f *Function) bool {
		return WorkerBucket(f.Name) == bucket && slices.ContainsFunc(f.Versions, isWorker)
	})
}

// OwnsData reports whether a version is a Worker with state. Its instances own Durable Objects, KV namespaces or D1
// databases, and serve those to the instances of every version. So it runs only while it is live.
func OwnsData(cfg *clusterpb.VersionConfig) bool {
	data := cfg.GetLabels()[WorkerDataLabel]
	if data == "" || !runtimeinfo.Of(cfg.GetRuntime()).CachesDatabases {
		return false
	}
	for entry := range strings.SplitSeq(data, ", ") {
		if !strings.HasPrefix(entry, WorkerFiles) {
			return true
		}
	}
	return false
}

// IsLive reports whether a version is the first of its function's alias Live.
func (v *View) IsLive(key VersionKey) bool {
	f := v.Function(key.App, key.Function)
	return f != nil && f.Alias(Live).Version == key.Number
}

// Sidelined reports whether a version must not run, because it [OwnsData] and is not live.
func (v *View) Sidelined(ver *Version) bool { return OwnsData(ver.Config) && !v.IsLive(ver.Key) }

// ownsData reports whether any of the versions does. It skips those that do not exist, and f may be nil.
func (f *Function) ownsData(numbers ...VersionNumber) bool {
	return f != nil && slices.ContainsFunc(numbers, func(n VersionNumber) bool {
		ver := f.Version(n)
		return ver != nil && OwnsData(ver.Config)
	})
}

// oneVersion refuses a feature that needs two running versions, if it concerns a Worker with state.
func (p *problems) oneVersion(refused bool, function, feature, remedy string) {
	p.check(!refused, "%s is a Worker with state, which runs only its live version, so it cannot %s; %s", clip(function), feature, remedy)
}

// The remedies of oneVersion.
const (
	remedyRollback = "deploy to all its traffic at once, and undo that with `covey rollback`"
	remedyPreview  = "to try a version, deploy it to another app with --app, where it has its own data"
)

func (p *problems) workerDeploy(v *View, op *clusterpb.Deploy) {
	hasLive := v.Function(AppName(op.GetApp()), FunctionName(op.GetName())) != nil
	p.oneVersion(hasLive && op.GetKeepLive() && OwnsData(op.GetConfig()), op.GetName(), "be deployed with --keep-live", remedyPreview)
}

func (p *problems) workerAlias(f *Function, a *clusterpb.Alias) {
	if f == nil {
		return
	}
	version := VersionNumber(a.GetVersion())
	if version == 0 {
		version = f.Newest().Key.Number
	}
	if AliasName(a.GetName()) == Live {
		p.workerSplit(f, version, VersionNumber(a.GetOther()))
		return
	}
	p.oneVersion(f.ownsData(version, VersionNumber(a.GetOther())), string(f.Name), "have another alias than live",
		"`covey rollback` needs none, and "+remedyPreview)
}

func (p *problems) workerSplit(f *Function, version, other VersionNumber) {
	if other != 0 && f != nil {
		p.oneVersion(f.ownsData(version, other), string(f.Name), "split its traffic", remedyRollback)
	}
}

// workerTrigger refuses a trigger that would stay with a version after the next deploy. It goes by the newest
// version, because a release may make that live together with the trigger.
func (p *problems) workerTrigger(v *View, t *clusterpb.Trigger) {
	f := v.StoredFunction(FunctionKey{App: AppName(t.GetApp()), Name: FunctionName(t.GetFunction())})
	pinned := t.GetQualifier() != "" && AliasName(t.GetQualifier()) != Live
	if pinned && f != nil {
		p.oneVersion(OwnsData(f.Newest().Config), t.GetFunction(), "have a trigger on :"+clip(t.GetQualifier()), "name the function alone")
	}
}
