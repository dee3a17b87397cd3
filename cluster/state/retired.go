package state

import "slices"

const (
	// keepRetired is how many names of deleted functions an account remembers, and keepAllRetired the cluster.
	keepRetired, keepAllRetired = 2000, 20_000
	// everyApp owns the record of the names that the cluster has forgotten.
	everyApp AppName = "*"
)

// deletedFunction remembers the last version number of a deleted function. Without a function's
// name, it stands for all that an account has forgotten.
type deletedFunction struct {
	key  FunctionKey
	last VersionNumber
}

// lastRetired returns a number that no version of a deleted function with this key has exceeded.
func (v *View) lastRetired(key FunctionKey) (last VersionNumber) {
	if r, ok := v.retired.Get(functionKey(key)); ok {
		return r.last
	}
	if r, ok := v.retired.Get(functionKey(FunctionKey{App: everyApp})); ok {
		last = r.last
	}
	for r := range lineage(v.retired, key.App, "/") {
		last = max(last, r.last)
	}
	return last
}

// retire remembers a deleted function. Users cannot delete these records, so it merges them before
// they fill the account or the cluster.
func (tx txn) retire(f *Function) {
	account := tx.Account(f.App)
	if tx.retired.Len() >= keepAllRetired {
		account = everyApp
	}
	if names := slices.Collect(all(tx.retired, account.keys())); len(names) >= keepRetired {
		merged := &deletedFunction{key: FunctionKey{App: account}}
		for _, r := range names {
			merged.last = max(merged.last, r.last)
			tx.dropRetired(r.key)
		}
		tx.addRetired(merged)
	}
	tx.addRetired(&deletedFunction{key: f.Key(), last: f.LastVersion})
}

func (tx txn) addRetired(r *deletedFunction) {
	tx.retired = tx.retired.Insert(functionKey(r.key), r)
	tx.charge(r.key.App, messageBytes, false)
}

func (tx txn) dropRetired(key FunctionKey) {
	if _, ok := tx.retired.Get(functionKey(key)); ok {
		tx.retired = tx.retired.Delete(functionKey(key))
		tx.charge(key.App, -messageBytes, false)
	}
}
