package state

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// Limits returns the limits that apply to an app, which need not exist. The result is never nil.
func (v *View) Limits(app AppName) *clusterpb.Limits {
	if a := v.App(app); a != nil {
		return a.Limits
	}
	return v.inherit(app, nil)
}

// inherit completes an app's own limits with those of the patterns that match it.
func (v *View) inherit(app AppName, own *clusterpb.Limits) *clusterpb.Limits {
	limits := new(clusterpb.Limits)
	for a := range lineage(v.apps, app, "") {
		if a.Name != app {
			override(limits.ProtoReflect(), a.Own.ProtoReflect())
		}
	}
	if own != nil {
		override(limits.ProtoReflect(), own.ProtoReflect())
	}
	return limits
}

// override is like proto.Merge, but replaces lists. Appending would widen a network ceiling.
func override(to, from protoreflect.Message) {
	for field, value := range from.Range {
		if field.Message() != nil && field.Cardinality() != protoreflect.Repeated {
			override(to.Mutable(field).Message(), value.Message())
		} else {
			to.Set(field, value)
		}
	}
}

// putLimits replaces the limits of an app or a pattern. Existing functions that exceed them remain,
// because limits are checked only on deploy and invoke.
func (tx txn) putLimits(op *clusterpb.PutLimits) *clusterpb.Refusal {
	name := AppName(op.GetApp())
	before := *tx.View
	if tx.App(name) == nil && tx.apps.Len() >= int(tx.bounds.GetApps()) {
		return tx.tooManyApps()
	}
	app := tx.appToChange(name)
	if want := op.GetExpectedRevision(); want != 0 && want != app.Revision() {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_CONFLICT,
			"the limits of app %s are at revision %d, not %d: someone else changed them", name, app.Revision(), want)
	}
	app.Own = cmp.Or(op.GetLimits(), new(clusterpb.Limits))
	tx.setApp(app)
	tx.passOnLimits(name)
	prefix, _ := name.Prefix()
	for a := range all(tx.apps, prefix) {
		if !sameBudget(a.Limits, before.Limits(a.Name)) {
			changed := *a
			changed.BudgetStatus = nil
			tx.storeApp(&changed)
		}
	}
	tx.applyNetworkRules(name)
	return nil
}

// passOnLimits updates App.Limits after the own limits of an app or a pattern have changed.
func (tx txn) passOnLimits(name AppName) {
	prefix, _ := name.Prefix()
	for a := range all(tx.apps, prefix) {
		changed := *a
		changed.Limits = tx.inherit(a.Name, a.Own)
		if !proto.Equal(changed.Limits, a.Limits) {
			tx.storeApp(&changed)
		}
	}
}

// appToChange returns a copy of an app, or a new one.
func (tx txn) appToChange(name AppName) *App {
	if old := tx.App(name); old != nil {
		return new(*old)
	}
	return &App{Name: name, Created: tx.Time(), Own: new(clusterpb.Limits), Limits: tx.Limits(name)}
}

// setApp stores an app, or deletes it if it has neither functions nor limits. A pattern also stays
// while it has a token, which could otherwise open any number of accounts.
func (tx txn) setApp(a *App) {
	_, isPattern := a.Name.Prefix()
	hasToken := isPattern && slices.ContainsFunc(tx.Tokens(), func(k *Token) bool { return k.App == a.Name })
	if a.Functions > 0 || proto.Size(a.Own) > 0 || hasToken {
		tx.storeApp(a)
	} else if tx.App(a.Name) != nil {
		tx.apps = tx.apps.Delete([]byte(a.Name))
		tx.charge(a.Name, -minWeight((*clusterpb.Bounds).GetApps), false)
	}
}

func (tx txn) storeApp(a *App) {
	if tx.App(a.Name) == nil {
		tx.charge(a.Name, minWeight((*clusterpb.Bounds).GetApps), false)
	}
	tx.apps = tx.apps.Insert([]byte(a.Name), a)
}

// countFunctions adds n to an app's function count.
func (tx txn) countFunctions(name AppName, n int) {
	app := tx.appToChange(name)
	app.Functions += n
	tx.setApp(app)
}
