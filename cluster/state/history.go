package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// This file maintains one invariant: an app's newest release records its current live versions and trigger definitions.

// MaxChanges bounds the lines that a release keeps about its changes.
const MaxChanges = 200

// LiveIn returns what a release has for a function, or nil.
func LiveIn(r *clusterpb.Release, function string) *clusterpb.LiveVersion {
	return findSorted(r.GetVersions(), function, (*clusterpb.LiveVersion).GetFunction)
}

func findSorted[T any](sorted []*T, name string, nameOf func(*T) string) *T {
	if i, ok := slices.BinarySearchFunc(sorted, name, func(x *T, name string) int { return cmp.Compare(nameOf(x), name) }); ok {
		return sorted[i]
	}
	return nil
}

// LiveOf returns a function's aliases as a release has them, or nil for nil.
func LiveOf(f *Function) *clusterpb.LiveVersion {
	if f == nil {
		return nil
	}
	v := &clusterpb.LiveVersion{Function: string(f.Name)}
	for _, a := range f.Aliases {
		if a.Name == Live {
			v.Version = uint64(a.Version)
			v.Other = uint64(a.Other)
			v.OtherWeight = a.OtherWeight
		} else {
			v.Aliases = append(v.Aliases, &clusterpb.Alias{Name: string(a.Name), Version: uint64(a.Version)})
		}
	}
	return v
}

// SameTraffic reports whether the same versions get the same shares of a function's calls.
func SameTraffic(a, b *clusterpb.LiveVersion) bool {
	return a.GetVersion() == b.GetVersion() && a.GetOther() == b.GetOther() && a.GetOtherWeight() == b.GetOtherWeight()
}

// Traffic describes where a function's calls go, as in "3" or "3 (10% to 4)".
func Traffic(v *clusterpb.LiveVersion) string {
	if v.GetOther() == 0 {
		return strconv.FormatUint(v.GetVersion(), 10)
	}
	return fmt.Sprintf("%d (%.4g%% to %d)", v.GetVersion(), 100*v.GetOtherWeight(), v.GetOther())
}

// recordHistory stores a new release if a command commits one, or changes an app's live versions or triggers.
func (tx txn) recordHistory(before *View, cmd *clusterpb.Command, res *clusterpb.Result) *clusterpb.Refusal {
	if op := cmd.GetCommitRelease(); op != nil {
		r := op.GetRelease()
		last := tx.CurrentRelease(AppName(r.GetApp()))
		if op.GetFunction() != "" { // other functions may have been deployed since this one was planned
			origins := map[string]*clusterpb.Origin{}
			maps.Copy(origins, last.GetOrigins())
			maps.Copy(origins, r.GetOrigins())
			r.Declared = last.GetDeclared()
			r.Connections = last.GetConnections()
			r.Origins = origins
		}
		tx.capture(r)
		res.Revision = ReleaseNumber(last) + 1
		return tx.storeRelease(before, r, cmd.GetActor())
	}
	app := tx.changedApp(before, cmd)
	if app == "" {
		return nil
	}
	last := tx.CurrentRelease(app)
	r := &clusterpb.Release{App: string(app), ByHand: true, Declared: last.GetDeclared(), Connections: last.GetConnections(), Origins: maps.Clone(last.GetOrigins())}
	tx.capture(r)
	nothingLive := len(r.GetVersions()) == 0 && len(r.GetTriggers()) == 0
	if nothingLive && len(tx.StoredFunctions(app)) == 0 { // the history must not keep a deleted app
		tx.forgetReleases(app, 0)
		return nil
	}
	if last == nil || last.GetIncomplete() {
		last = &clusterpb.Release{App: string(app)}
		before.capture(last)
	}
	changes := changesBetween(last, r)
	if len(changes) == 0 {
		return nil
	}
	r.Changes = changes[:min(len(changes), int(tx.bounds.GetReleaseChanges()))]
	if op := cmd.GetPutAlias(); op.GetRollback() {
		name := FunctionName(op.GetFunction())
		kept := tx.Function(app, name).Alias(Live).past()
		for _, n := range before.Function(app, name).Alias(Live).past() {
			if !slices.Contains(kept, n) {
				r.Withdrawn = append(r.Withdrawn, &clusterpb.LiveVersion{Function: string(name), Version: n})
			}
		}
	}
	return tx.storeRelease(before, r, cmd.GetActor())
}

// changedApp returns the app in which a command may have changed something live, or "".
func (tx txn) changedApp(before *View, cmd *clusterpb.Command) AppName {
	unchanged := tx.SameFunctions(before) && sameRows[*clusterpb.Trigger](tx.View, before)
	if unchanged || cmd.GetDeploy().GetStaged() {
		return ""
	}
	return appOf(cmd)
}

// capture copies what is live in r's app to r.
func (v *View) capture(r *clusterpb.Release) {
	app := AppName(r.GetApp())
	r.Versions = nil
	r.Triggers = v.Triggers(app)
	r.Sources = v.Sources(app, "")
	for _, f := range v.Functions(app) {
		r.Versions = append(r.Versions, LiveOf(f))
	}
	maps.DeleteFunc(r.GetOrigins(), func(function string, _ *clusterpb.Origin) bool { return function != "" && LiveIn(r, function) == nil })
}

// changesBetween lists the differences between two releases. A pause is not one.
func changesBetween(from, to *clusterpb.Release) (lines []string) {
	for _, v := range to.GetVersions() {
		if old := LiveIn(from, v.GetFunction()); old == nil {
			lines = append(lines, "new function "+v.GetFunction()+": version "+Traffic(v))
		} else if !SameTraffic(old, v) {
			lines = append(lines, "changed function "+v.GetFunction()+": version "+Traffic(old)+" -> "+Traffic(v))
		}
	}
	for _, old := range from.GetVersions() {
		if LiveIn(to, old.GetFunction()) == nil {
			lines = append(lines, "removed function "+old.GetFunction())
		}
	}
	for _, t := range to.GetTriggers() {
		if old := findSorted(from.GetTriggers(), t.GetName(), (*clusterpb.Trigger).GetName); old == nil {
			lines = append(lines, "new trigger "+t.GetName())
		} else if !SameDefinition(old, t) {
			lines = append(lines, "changed trigger "+t.GetName())
		}
	}
	for _, old := range from.GetTriggers() {
		if findSorted(to.GetTriggers(), old.GetName(), (*clusterpb.Trigger).GetName) == nil {
			lines = append(lines, "removed trigger "+old.GetName())
		}
	}
	return lines
}

// storeRelease completes a captured release, stores it, and forgets what only older releases needed.
func (tx txn) storeRelease(before *View, r *clusterpb.Release, actor *clusterpb.Actor) *clusterpb.Refusal {
	app := AppName(r.GetApp())
	r.Name = strconv.FormatUint(ReleaseNumber(tx.CurrentRelease(app))+1, 10)
	r.Actor = &clusterpb.Actor{Id: actor.GetId(), Description: actor.GetDescription()}
	if token := tx.Token(TokenID(actor.GetId())); token != nil {
		r.Actor.Description = printable(token.Description, 80)
	}
	for _, old := range before.Triggers(app) {
		successor := tx.BacklogTrigger(app, BacklogOf(old))
		removed := successor == nil
		changedInput := !removed && successor != old && InputOf(successor) != InputOf(old)
		if removed || changedInput {
			r.Ended = append(r.Ended, &clusterpb.EndedTrigger{
				Name: old.GetName(), Input: InputOf(old), Output: OutputOf(old), Paused: removed && old.GetPausedByHand(),
			})
		}
	}
	limit := int(tx.bounds.GetReleaseBytes())
	if proto.Size(r) > limit/2 {
		r.Sources = nil
		r.Incomplete = proto.Size(r) > limit-64
		if r.Incomplete {
			r.Versions = nil
			r.Triggers = nil
			r.Ended = nil
			r.Origins = nil
		}
	}
	if proto.Size(r) > limit {
		return invalid("the release is larger than %d bytes", limit)
	}
	tx.forgetReleases(app, int(tx.bounds.GetKeepReleases())-1)
	if refusal := releaseTable().put(tx, r, nil); refusal != nil {
		return refusal
	}
	for _, f := range tx.StoredFunctions(app) {
		if f.Dormant() && !r.GetByHand() { // the deletion of an app expects to find them
			tx.pruneDormant(f)
		}
	}
	return nil
}

// forgetReleases drops all but the newest releases of an app.
func (tx txn) forgetReleases(app AppName, keep int) {
	all := tx.Releases(app)
	for _, old := range all[min(len(all), keep):] {
		releaseTable().drop(tx, old)
	}
}
