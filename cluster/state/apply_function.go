package state

import (
	"slices"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// noFunction returns the refusal for an unknown function.
func noFunction(k FunctionKey) *clusterpb.Refusal {
	return refuse(clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND, "no function %q", clip(k.String()))
}

// noVersion returns the refusal for an unknown version.
func noVersion(k VersionKey) *clusterpb.Refusal {
	return refuse(clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND, "no version %q", clip(k.String()))
}

func tooManyFunctions(app AppName, limit int) *clusterpb.Refusal {
	return refuse(clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "app %s has reached its limit of %d functions; raise it with `covey app limits %[1]s --max-functions N`", app, limit)
}

func (tx txn) tooManyApps() *clusterpb.Refusal {
	return refuse(clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "the cluster has reached its limit of %d apps", tx.bounds.GetApps())
}

// deploy adds a version. It runs all checks before changing anything. The command only
// references the code, which the proposer has already stored.
func (tx txn) deploy(op *clusterpb.Deploy, res *clusterpb.Result) *clusterpb.Refusal {
	if op.GetConfig() == nil {
		return invalid("the configuration is missing")
	}
	key := FunctionKey{App: AppName(op.GetApp()), Name: FunctionName(op.GetName())}
	f, fresh := tx.functionToDeploy(key)
	cfg := tx.WithNetworkRules(key.App, op.GetConfig())
	if refusal := tx.checkPermissions(key.App, cfg); refusal != nil {
		return refusal
	}
	if refusal := tx.checkSecrets(key.App, cfg); refusal != nil {
		return refusal
	}
	if refusal := tx.checkDeploy(op, cfg, f, fresh); refusal != nil {
		return refusal
	}

	f.LastVersion++
	f.Updated = tx.Time()
	v := newVersion(key, &clusterpb.Version{
		Number: uint64(f.LastVersion), Config: cfg, CreatedUnixMs: tx.timeMs, Nonce: op.GetNonce(),
	})
	f.Versions = append(f.Versions, v)
	res.Version = uint64(f.LastVersion)
	keepsLive := op.GetKeepLive() && !fresh // a new function has no live version to keep
	if !op.GetStaged() && !keepsLive {
		res.Revision = tx.moveAlias(f, &Alias{Name: Live, Version: f.LastVersion})
	}
	if fresh && !f.Dormant() {
		tx.countFunctions(key.App, 1)
	}
	tx.dropDeleted(key) // the function tracks its last version number itself
	tx.pruneVersions(f)
	tx.setFunction(f)
	tx.assignFirst(v)
	if !f.Dormant() {
		tx.fitReservation(f)
	}
	return nil
}

// Preview returns the version that a deploy would add to v and the view that would result, or
// the deploy's refusal. In that view, a new function already has the reservation of its release.
func (v *View) Preview(op *clusterpb.Deploy) (*View, *Version, error) {
	cmd := &clusterpb.Command{Op: &clusterpb.Command_Deploy{Deploy: op}}
	if res := v.Admit(cmd, nil); res != nil {
		return nil, nil, Refused(res)
	}
	next := *v
	res := new(clusterpb.Result)
	next.bounds = completeBounds(v.Bounds(cmd))
	tx := txn{&next}
	res.Refusal = tx.deploy(op, res)
	if res.Refusal != nil {
		return nil, nil, Refused(res)
	}
	key := FunctionKey{App: AppName(op.GetApp()), Name: FunctionName(op.GetName())}
	if f := tx.StoredFunction(key).clone(); f.Dormant() {
		tx.moveAlias(f, &Alias{Name: Live, Version: f.LastVersion})
		tx.setFunction(f)
		tx.fitReservation(f)
	}
	return &next, newVersion(key, &clusterpb.Version{Number: res.GetVersion(), Config: op.GetConfig(), Nonce: op.GetNonce()}), nil
}

// functionToDeploy returns a mutable copy of the function and reports whether it is
// new or dormant. A reused name continues its old version numbering.
func (tx txn) functionToDeploy(key FunctionKey) (f *Function, fresh bool) {
	if old := tx.StoredFunction(key); old != nil {
		return old.clone(), old.Dormant()
	}
	return &Function{App: key.App, Name: key.Name, Created: tx.Time(), LastVersion: tx.lastDeleted(key)}, true
}

// checkDeploy runs the checks that depend on the state: the expected version, the
// limits, and that a member can run the code, unless the version waits for one.
func (tx txn) checkDeploy(op *clusterpb.Deploy, cfg *clusterpb.VersionConfig, f *Function, fresh bool) *clusterpb.Refusal {
	if want := op.GetExpectedVersion(); want != 0 && want != uint64(f.LastVersion) {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_CONFLICT,
			"%s is at version %d, not %d: someone else deployed", f.Key(), f.LastVersion, want)
	}
	if want := op.GetExpectedLiveRevision(); want != 0 && (fresh || want != f.Alias(Live).Revision) {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_CONFLICT, "the live version of %s changed during the update; try again", f.Key())
	}
	limits := tx.Limits(f.App)
	count := 0
	if app := tx.App(f.App); app != nil {
		count = app.Functions
	}
	limit := clusterpb.RefusalCode_REFUSAL_CODE_LIMIT
	// Function count limits apply only to new functions, so an app whose limit was
	// lowered can still update existing ones.
	atLimit := limits.GetFunctions() > 0 && count >= int(limits.GetFunctions())
	switch {
	case fresh && !op.GetStaged() && atLimit:
		return tooManyFunctions(f.App, int(limits.GetFunctions()))
	case len(f.Versions) >= int(tx.bounds.GetVersions()):
		return refuse(limit, "%s has %d versions, because open executions keep theirs; see `covey execution list %s`, and stop the oldest", f.Key(), len(f.Versions), f.Name)
	case fresh && tx.functions.Len() >= int(tx.bounds.GetFunctions()):
		return refuse(limit, "the cluster has reached its limit of %d functions", tx.bounds.GetFunctions())
	case fresh && tx.App(f.App) == nil && tx.apps.Len() >= int(tx.bounds.GetApps()):
		return tx.tooManyApps()
	case !cfg.GetMemoryIsDefault() && limits.GetMemoryBytes() > 0 && cfg.GetMemoryBytes() > limits.GetMemoryBytes():
		return refuse(limit, "--memory is %g MiB and app %s allows %g MiB; raise it with `covey app limits %[2]s --max-memory SIZE`",
			float64(cfg.GetMemoryBytes())/(1<<20), f.App, float64(limits.GetMemoryBytes())/(1<<20))
	case limits.GetStorageBytes() > 0 && cfg.GetScratchBytes() > limits.GetStorageBytes():
		return refuse(limit, "scratch is %g MiB and app %s may store %g MiB; raise it with `covey app limits %[2]s --max-storage SIZE`",
			float64(cfg.GetScratchBytes())/(1<<20), f.App, float64(limits.GetStorageBytes())/(1<<20))
	case limits.GetTimeoutMs() > 0 && longestTimeout(cfg) > limits.GetTimeoutMs():
		return refuse(limit, "--timeout is %gs and app %s allows %gs; raise it with `covey app limits %[2]s --max-timeout DURATION`",
			float64(longestTimeout(cfg))/1000, f.App, float64(limits.GetTimeoutMs())/1000)
	case cfg.GetBase() != "" && tx.Runtime(cfg.GetBase()) == nil:
		return invalid("the cluster has no runtime %s; an admin can add it with `covey runtime install %[1]s`", cfg.GetBase())
	case tx.Unmatched(cfg): // it waits for machines
	case tx.members.Len() > 0 && !tx.runnable(cfg):
		labels := ""
		if len(cfg.GetNodeSelector()) > 0 {
			labels = ", the labels in its node selector"
		}
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_NO_NODE,
			"no node can run it: it needs runtime %q, sandbox level %d%s, and code for the node's platform",
			cfg.GetRuntime(), cfg.GetMinSandbox(), labels)
	}
	return nil
}

// runnable reports whether any member can run cfg. Draining members count, because
// draining is temporary.
func (tx txn) runnable(cfg *clusterpb.VersionConfig) bool {
	for m := range all(tx.members, "") {
		if m.Eligible(cfg) {
			return true
		}
	}
	return false
}

// assignFirst assigns initial shares to a new version that has a max, so that it can
// run immediately. The leader's planner later adjusts them for liveness, which the
// state does not know.
func (tx txn) assignFirst(v *Version) {
	if v.Config.GetMaxInstances() == 0 {
		return
	}
	if shares := Split(v, tx.eligible(v.Config), nil, 0); len(shares) > 0 {
		tx.setAssignment(&Assignment{Version: v.Key, Shares: shares})
	}
}

// pruneVersions drops the surplus versions, except durable ones: only the events group knows whether
// they have open executions. Calls that are running a dropped version finish with the node's own copy.
func (tx txn) pruneVersions(f *Function) {
	for _, v := range tx.surplus(f, int(tx.bounds.GetKeepVersions())) {
		if !v.Config.GetDurable() {
			f.Versions = slices.DeleteFunc(f.Versions, func(other *Version) bool { return other == v })
			tx.dropAssignment(v.Key)
		}
	}
}

// Surplus returns the oldest versions without an alias or a release, so that KeepVersions remain.
func (v *View) Surplus(f *Function) []*Version { return v.surplus(f, KeepVersions) }

func (v *View) surplus(f *Function, keep int) (surplus []*Version) {
	kept := append(v.Pinned(f.Key()), f.Previous(f.Alias(Live)), f.LastVersion)
	for _, ver := range f.Versions {
		tooMany := len(f.Versions)-len(surplus) > keep
		if tooMany && !slices.Contains(kept, ver.Key.Number) && !f.Aliased(ver.Key.Number) {
			surplus = append(surplus, ver)
		}
	}
	return surplus
}

// deleteFunction removes a function, even if releases name it, but keeps its last version
// number. If numbering restarted, a lagging node could serve old code as a new version.
func (tx txn) deleteFunction(op *clusterpb.DeleteFunction) *clusterpb.Refusal {
	key := FunctionKey{App: AppName(op.GetApp()), Name: FunctionName(op.GetName())}
	f := tx.StoredFunction(key)
	if f == nil {
		return noFunction(key)
	}
	if last := VersionNumber(op.GetLastVersion()); last != 0 && f.LastVersion > last {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_CONFLICT, "function %s was deployed again in the meantime, so it stays; to delete it too, repeat the command", key)
	}
	bound := tx.taskTriggers(f)
	if owner := tx.Owner(key.App, key.Name); owner == nil || owner == f { // or else a task has taken its name
		bound = slices.AppendSeq(bound, tx.FunctionTriggers(key))
	}
	if !op.GetWithTriggers() {
		if users := tx.triggersUsing(bound, key.App, boundFunction, string(key.Name)); len(users) > 0 {
			return inUse("function "+key.String(), users, passTriggers)
		}
	}
	tx.dropTriggers(bound)
	tx.dropFunction(f)
	return nil
}

func (tx txn) dropFunction(f *Function) {
	key := f.Key()
	for _, v := range f.Versions {
		tx.dropAssignment(v.Key)
	}
	tx.dropReservation(key)
	tx.estimates = tx.estimates.Delete(functionKey(key))
	tx.functions = tx.functions.Delete(functionKey(key))
	if f.hasTasks() {
		tx.indexTasks(f.App)
	}
	tx.charge(f.App, -f.weight(), false)
	tx.rememberDeleted(f)
	if !f.Dormant() {
		tx.countFunctions(key.App, -1)
	}
}

// deleteVersion removes a version that no alias points to. Live always points to one,
// so a function never loses its last version.
func (tx txn) deleteVersion(key VersionKey) *clusterpb.Refusal {
	old := tx.Function(key.App, key.Function)
	if old == nil {
		return noFunction(key.FunctionKey())
	}
	if old.Version(key.Number) == nil {
		return noVersion(key)
	}
	if old.Aliased(key.Number) {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_IN_USE, "an alias points to %s: move it first", key)
	}
	f := old.clone()
	f.Versions = slices.DeleteFunc(f.Versions, func(v *Version) bool { return v.Key.Number == key.Number })
	f.Updated = tx.Time()
	tx.dropAssignment(key)
	tx.setFunction(f)
	return nil
}

// setFunction stores f, which must not be shared with an earlier view.
func (tx txn) setFunction(f *Function) {
	old := tx.StoredFunction(f.Key())
	tx.charge(f.App, f.weight()-old.weight(), false)
	tx.functions = tx.functions.Insert(functionKey(f.Key()), f)
	if old.hasTasks() || f.hasTasks() {
		tx.indexTasks(f.App)
	}
}

func functionKey(k FunctionKey) []byte { return appendFunctionKey(nil, k.App, k.Name) }
