package state

import (
	"slices"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// putAlias creates or moves an alias. With an expected revision it is a
// compare-and-set, and does not recreate an alias that was deleted concurrently.
func (tx txn) putAlias(op *clusterpb.PutAlias, res *clusterpb.Result) *clusterpb.Refusal {
	key := FunctionKey{App: AppName(op.GetApp()), Name: FunctionName(op.GetFunction())}
	a := aliasFromPB(op.GetAlias())
	old := tx.Function(key.App, key.Name)
	if old == nil {
		return noFunction(key)
	}
	current := old.Alias(a.Name)
	if op.GetRollback() && a.Version == 0 {
		a.Version = old.Previous(current)
		if a.Version == 0 {
			return refuse(clusterpb.RefusalCode_REFUSAL_CODE_IN_USE,
				"alias %q of %s has no earlier version to return to; choose one with --to", clip(string(a.Name)), key)
		}
	}
	if refusal := checkAlias(old, a); refusal != nil {
		return refusal
	}
	switch {
	case current == nil && op.GetExpectedRevision() != 0:
		return noAlias(key, a.Name)
	case current == nil && len(old.Aliases) >= int(tx.bounds.GetAliases()):
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "%s has reached its limit of %d aliases", key, tx.bounds.GetAliases())
	case current != nil && op.GetCreateOnly():
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_EXISTS, "%s already has an alias %q", key, a.Name)
	}
	if refusal := checkRevision(current, op.GetExpectedRevision()); refusal != nil {
		return refusal
	}
	for _, n := range []VersionNumber{a.Version, a.Other} {
		if v := old.Version(n); v != nil {
			if refusal := tx.checkSecrets(key.App, v.Config); refusal != nil {
				return refusal
			}
		}
	}
	f := old.clone()
	res.Revision = tx.moveAlias(f, a)
	if op.GetRollback() {
		a.rewind(current)
	}
	res.Version = uint64(a.Version)
	f.Updated = tx.Time()
	tx.setFunction(f)
	tx.fitReservation(f)
	return nil
}

// Previous returns the last version that had all of an alias's traffic before its current
// target and still exists, or 0.
func (f *Function) Previous(a *Alias) VersionNumber {
	if a == nil {
		return 0
	}
	for _, number := range slices.Backward(a.History) {
		if n := VersionNumber(number); f.Version(n) != nil && (n != a.Version || a.Other != 0) {
			return n
		}
	}
	return 0
}

// past returns the versions that an alias has or can return to, oldest first.
func (a *Alias) past() []uint64 {
	if a == nil {
		return nil
	} else if a.Other != 0 {
		return slices.Concat(a.History, []uint64{uint64(a.Version), uint64(a.Other)})
	}
	return slices.Concat(a.History, []uint64{uint64(a.Version)})
}

// rewind makes an alias that a rollback has moved forget the versions that are newer than its own, or came after it.
func (a *Alias) rewind(old *Alias) {
	past := old.past()
	own := uint64(a.Version)
	var later []uint64
	for i, n := range past {
		if n == own {
			later = past[i:]
		}
	}
	a.History = slices.DeleteFunc(slices.Clone(a.History), func(n uint64) bool { return n > own || slices.Contains(later, n) })
	if a.Other != 0 {
		a.History = append(a.History, own)
	}
}

// checkAlias validates an alias against its function. A zero version is replaced with
// the newest.
func checkAlias(f *Function, a *Alias) *clusterpb.Refusal {
	if a.Version == 0 {
		a.Version = f.Newest().Key.Number
	}
	for _, n := range []VersionNumber{a.Version, a.Other} {
		if n != 0 && f.Version(n) == nil {
			return noVersion(VersionKey{App: f.App, Function: f.Name, Number: n})
		}
	}
	if a.Other == a.Version {
		return invalid("a weighted pair needs two different versions")
	}
	return nil
}

// checkRevision checks an alias's revision, unless expected is 0.
func checkRevision(a *Alias, expected uint64) *clusterpb.Refusal {
	if a == nil || expected == 0 || expected == a.Revision {
		return nil
	}
	return refuse(clusterpb.RefusalCode_REFUSAL_CODE_CONFLICT,
		"alias %q is at revision %d, not %d: read it again", a.Name, a.Revision, expected)
}

// moveAlias stores an alias in f, which must be a clone, and returns its revision. A
// later deploy may prune a version that no longer has an alias.
func (tx txn) moveAlias(f *Function, a *Alias) uint64 {
	a.Revision = 1
	a.Updated = tx.Time()
	a.History = nil
	if old := f.Alias(a.Name); old != nil {
		a.Revision = old.Revision + 1
		a.History = old.History
		if old.Other == 0 && (a.Other != 0 || a.Version != old.Version) {
			a.History = append(slices.Clone(old.History[max(len(old.History)-int(tx.bounds.GetKeepVersions()), 0):]), uint64(old.Version))
		}
	}
	f.setAlias(a)
	return a.Revision
}

// deleteAlias removes any alias except Live. Its versions remain until a deploy prunes
// them.
func (tx txn) deleteAlias(op *clusterpb.DeleteAlias) *clusterpb.Refusal {
	key := FunctionKey{App: AppName(op.GetApp()), Name: FunctionName(op.GetFunction())}
	name := AliasName(op.GetName())
	old := tx.Function(key.App, key.Name)
	if old == nil {
		return noFunction(key)
	}
	a := old.Alias(name)
	switch {
	case name == Live:
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_IN_USE, "the alias %q cannot be deleted", Live)
	case a == nil:
		return noAlias(key, name)
	}
	if refusal := checkRevision(a, op.GetExpectedRevision()); refusal != nil {
		return refusal
	}
	f := old.clone()
	f.Aliases = slices.DeleteFunc(f.Aliases, func(a *Alias) bool { return a.Name == name })
	f.Updated = tx.Time()
	tx.setFunction(f)
	return nil
}

// noAlias returns the refusal for an unknown alias.
func noAlias(key FunctionKey, name AliasName) *clusterpb.Refusal {
	return refuse(clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND, "%s has no alias %q", key, clip(string(name)))
}
