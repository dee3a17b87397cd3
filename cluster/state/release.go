package state

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

const (
	// KeepReleases is how many releases an app keeps, with their versions.
	KeepReleases = 10
	// maxReleases bounds those of all apps.
	maxReleases = 100_000
	// maxReleaseBytes bounds a release, which holds all of its app's triggers.
	maxReleaseBytes = 2 << 20
	// stagedFor is how long a dormant function keeps a version that no release names yet.
	stagedFor = time.Hour
)

// Raced returns the error for a release whose app has changed since its plan.
func Raced(app AppName) error { return Refused(&clusterpb.Result{Refusal: raced(app)}) }

func raced(app AppName) *clusterpb.Refusal {
	return refuse(clusterpb.RefusalCode_REFUSAL_CODE_CONFLICT,
		"another deploy has changed app %s in the meantime, so this one changed nothing; see `covey release list`, and try again", app)
}

func releaseTable() table[*clusterpb.Release] {
	return table[*clusterpb.Release]{max: (*clusterpb.Bounds).GetReleases, history: true}
}

// ReleaseNumber returns the number of a release, or 0 for nil.
func ReleaseNumber(r *clusterpb.Release) uint64 {
	n, _ := strconv.ParseUint(r.GetName(), 10, 64)
	return n
}

// Release returns a release, or nil. The caller must not modify it.
func (v *View) Release(app AppName, number uint64) *clusterpb.Release {
	return Get[*clusterpb.Release](v, app, strconv.FormatUint(number, 10))
}

// Releases returns an app's releases, newest first.
func (v *View) Releases(app AppName) []*clusterpb.Release {
	return slices.SortedFunc(rows[*clusterpb.Release](v, string(app)+"/"), func(a, b *clusterpb.Release) int {
		return cmp.Compare(ReleaseNumber(b), ReleaseNumber(a))
	})
}

// CurrentRelease returns an app's newest release, or nil.
func (v *View) CurrentRelease(app AppName) *clusterpb.Release {
	releases := v.Releases(app)
	if len(releases) == 0 {
		return nil
	}
	return releases[0]
}

// Fingerprint changes with an app's live versions and triggers. If function is not empty, it
// covers only that function and its triggers, so that an app's functions can be deployed at once.
func (v *View) Fingerprint(app AppName, function FunctionName) uint64 {
	h := fnv.New64a()
	for _, f := range v.Functions(app) {
		if live := f.Alias(Live); function == "" || f.Name == function {
			fmt.Fprintln(h, f.Name, live.Version, live.Revision)
		}
	}
	for _, t := range v.Triggers(app) {
		if owner := v.Owner(app, FunctionName(t.GetFunction())); function == "" || owner != nil && owner.Name == function {
			fmt.Fprintln(h, t.GetName(), t.GetRevision())
		}
	}
	return h.Sum64()
}

// Simulate returns the view after a command and the command's result, or its refusal. It changes
// neither v nor cmd.
func (v *View) Simulate(cmd *clusterpb.Command) (*View, *clusterpb.Result, error) {
	if res := v.Admit(cmd, nil); res != nil {
		return v, res, Refused(res)
	}
	next := *v
	res := new(clusterpb.Result)
	next.bounds = completeBounds(v.Bounds(cmd))
	next.index |= 1 << 62 // keeps the revisions of simulated rows apart from real ones
	res.Refusal = txn{&next}.run(proto.CloneOf(cmd), res)
	return &next, res, Refused(res)
}

// commitRelease applies all changes of a release, unless the app has changed since the plan.
func (tx txn) commitRelease(op *clusterpb.CommitRelease) *clusterpb.Refusal {
	app := AppName(op.GetRelease().GetApp())
	if tx.Fingerprint(app, FunctionName(op.GetFunction())) != op.GetFingerprint() {
		return raced(app)
	}
	functionsBefore := len(tx.Functions(app))
	mostApps := max(int(tx.bounds.GetApps()), tx.apps.Len()) // a lowered limit refuses only new apps
	if refusal := tx.applyChanges(app, op); refusal != nil {
		return refusal
	}
	limit := int(tx.Limits(app).GetFunctions())
	if limit > 0 && len(tx.Functions(app)) > max(limit, functionsBefore) {
		return tooManyFunctions(app, limit)
	}
	if tx.apps.Len() > mostApps {
		return tx.tooManyApps()
	}
	return nil
}

// applyChanges orders a release's changes so that every reference stays valid: triggers refer to
// functions and other resources, so it writes those before the triggers, and removes them afterwards.
func (tx txn) applyChanges(app AppName, op *clusterpb.CommitRelease) *clusterpb.Refusal {
	for _, put := range op.GetPuts() { // two triggers may swap their queues
		tx.indexTrigger(tx.Trigger(app, put.GetResource().GetTrigger().GetName()), nil)
	}
	isTrigger := func(r *clusterpb.Resource) bool { return r.GetTrigger() != nil }
	notTrigger := func(r *clusterpb.Resource) bool { return r.GetTrigger() == nil }
	goesLive := func(v *clusterpb.LiveVersion) bool { return v.GetVersion() != 0 }
	isRemoved := func(v *clusterpb.LiveVersion) bool { return v.GetVersion() == 0 }

	if refusal := tx.applyDeletes(app, op, isTrigger); refusal != nil {
		return refusal
	}
	if refusal := tx.applyPuts(app, op, notTrigger); refusal != nil {
		return refusal
	}
	if refusal := tx.applyVersions(app, op, goesLive); refusal != nil {
		return refusal
	}
	if refusal := tx.applyPuts(app, op, isTrigger); refusal != nil {
		return refusal
	}
	if refusal := tx.applyVersions(app, op, isRemoved); refusal != nil {
		return refusal
	}
	return tx.applyDeletes(app, op, notTrigger)
}

func (tx txn) applyPuts(app AppName, op *clusterpb.CommitRelease, selected func(*clusterpb.Resource) bool) *clusterpb.Refusal {
	for _, put := range op.GetPuts() {
		if refusal := checkReleaseMayChange(app, put.GetResource()); refusal != nil {
			return refusal
		}
		if !selected(put.GetResource()) {
			continue
		}
		if refusal := tx.putResource(put, new(clusterpb.Result)); refusal != nil {
			return refusal
		}
	}
	return nil
}

func (tx txn) applyDeletes(app AppName, op *clusterpb.CommitRelease, selected func(*clusterpb.Resource) bool) *clusterpb.Refusal {
	for _, del := range op.GetDeletes() {
		if refusal := checkReleaseMayChange(app, del.GetResource()); refusal != nil {
			return refusal
		}
		if !selected(del.GetResource()) {
			continue
		}
		if refusal := tx.deleteResource(del); refusal != nil {
			return refusal
		}
	}
	return nil
}

func (tx txn) applyVersions(app AppName, op *clusterpb.CommitRelease, selected func(*clusterpb.LiveVersion) bool) *clusterpb.Refusal {
	rollback := op.GetRelease().GetRestores() != 0
	for _, v := range op.GetVersions() {
		if !selected(v) {
			continue
		}
		if refusal := tx.setLive(app, v, rollback); refusal != nil {
			return refusal
		}
	}
	return nil
}

// checkReleaseMayChange refuses the resources of other apps, and the records of releases.
func checkReleaseMayChange(app AppName, r *clusterpb.Resource) *clusterpb.Refusal {
	_, row := unwrap(r)
	ofApp := row != nil && row.GetApp() == string(app)
	if !ofApp || r.GetRelease() != nil {
		return invalid("a release can change only the resources of its app")
	}
	return nil
}

// setLive points Live at a version. If the function is dormant, it also restores the other aliases.
// Version 0 removes all aliases, which makes the function dormant.
func (tx txn) setLive(app AppName, to *clusterpb.LiveVersion, rollback bool) *clusterpb.Refusal {
	key := VersionKey{App: app, Function: FunctionName(to.GetFunction()), Number: VersionNumber(to.GetVersion())}
	old := tx.StoredFunction(key.FunctionKey())
	if old == nil {
		return noFunction(key.FunctionKey())
	}
	f := old.clone()
	f.Updated = tx.Time()
	if key.Number == 0 {
		f.Aliases = nil
		tx.setFunction(f)
		bound := slices.Collect(tx.FunctionTriggers(f.Key()))
		if len(bound) > 0 && tx.Owner(app, f.Name) == nil { // a task may have taken its name
			return inUse("function "+f.Key().String(), tx.triggersUsing(bound, f.App, boundFunction, string(f.Name)), "change or delete them first")
		}
		tx.dropReservation(f.Key())
	} else {
		live := &Alias{Name: Live, Version: key.Number, Other: VersionNumber(to.GetOther()), OtherWeight: to.GetOtherWeight()}
		if refusal := checkAlias(f, live); refusal != nil {
			return refusal
		}
		for _, n := range live.past() {
			cfg := f.Version(VersionNumber(n)).Config
			if refusal := tx.checkSecrets(app, cfg); refusal != nil {
				return refusal
			}
			if refusal := tx.checkPermissions(app, cfg); refusal != nil {
				return refusal
			}
		}
		tx.moveAlias(f, live)
		if rollback {
			live.rewind(old.Alias(Live))
		}
		for _, a := range to.GetAliases() {
			if n := VersionNumber(a.GetVersion()); old.Dormant() && f.Version(n) != nil {
				tx.moveAlias(f, &Alias{Name: AliasName(a.GetName()), Version: n})
			}
		}
	}
	tx.setFunction(f)
	if old.Dormant() && !f.Dormant() {
		tx.countFunctions(f.App, 1)
	} else if f.Dormant() && !old.Dormant() {
		tx.countFunctions(f.App, -1)
	}
	if !f.Dormant() {
		tx.fitReservation(f)
	}
	return nil
}

// Pinned returns the versions of a function that its app's releases name.
func (v *View) Pinned(key FunctionKey) (numbers []VersionNumber) {
	for r := range rows[*clusterpb.Release](v, string(key.App)+"/") {
		if live := LiveIn(r, string(key.Name)); live != nil {
			numbers = append(numbers, VersionNumber(live.GetVersion()))
			if live.GetOther() != 0 {
				numbers = append(numbers, VersionNumber(live.GetOther()))
			}
			for _, a := range live.GetAliases() {
				numbers = append(numbers, VersionNumber(a.GetVersion()))
			}
		}
	}
	return numbers
}

// pruneDormant deletes a dormant function once no release needs it, and no deploy is about to.
func (tx txn) pruneDormant(f *Function) {
	needed := func(n VersionNumber) bool { return f.Version(n) != nil }
	if millis(f.Updated) < tx.cutoff(tx.bounds.GetStagedMs()) && !slices.ContainsFunc(tx.Pinned(f.Key()), needed) {
		tx.dropFunction(f)
	}
}
