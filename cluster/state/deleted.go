package state

import "slices"

const (
	// keepDeleted is how many names of deleted functions an account remembers, and keepAllDeleted the cluster.
	keepDeleted, keepAllDeleted = 2000, 20_000
	// everyApp owns the record of the names that the cluster has forgotten.
	everyApp AppName = "*"
)

// deletedFunction remembers the last version number of a deleted function. Without a function's
// name, it stands for all that an account has forgotten.
type deletedFunction struct {
	key  FunctionKey
	last VersionNumber
}

// lastDeleted returns a number that no version of a deleted function with this key has exceeded.
func (v *View) lastDeleted(key FunctionKey) (last VersionNumber) {
	if r, ok := v.deleted.Get(functionKey(key)); ok {
		return r.last
	}
	if r, ok := v.deleted.Get(functionKey(FunctionKey{App: everyApp})); ok {
		last = r.last
	}
	for r := range lineage(v.deleted, key.App, "/") {
		last = max(last, r.last)
	}
	return last
}

// rememberDeleted remembers a deleted function. Users cannot delete these records, so it merges them before
// they fill the account or the cluster.
func (tx txn) rememberDeleted(f *Function) {
	account := tx.Account(f.App)
	if tx.deleted.Len() >= int(tx.bounds.GetKeepAllDeleted()) {
		account = everyApp
	}
	if names := slices.Collect(all(tx.deleted, account.keys())); len(names) >= int(tx.bounds.GetKeepDeleted()) {
		merged := &deletedFunction{key: FunctionKey{App: account}}
		for _, r := range names {
			merged.last = max(merged.last, r.last)
			tx.dropDeleted(r.key)
		}
		tx.addDeleted(merged)
	}
	tx.addDeleted(&deletedFunction{key: f.Key(), last: f.LastVersion})
}

func (tx txn) addDeleted(r *deletedFunction) {
	tx.deleted = tx.deleted.Insert(functionKey(r.key), r)
	tx.charge(r.key.App, messageBytes, false)
}

func (tx txn) dropDeleted(key FunctionKey) {
	if _, ok := tx.deleted.Get(functionKey(key)); ok {
		tx.deleted = tx.deleted.Delete(functionKey(key))
		tx.charge(key.App, -messageBytes, false)
	}
}
