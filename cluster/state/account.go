package state

import (
	"cmp"
	"iter"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

const (
	// defaultStateBytes holds 1,000 functions with a route and KeepVersions versions each.
	defaultStateBytes = 32 << 20
	// minClusterBytes fits a node of 512 MiB. One account with the default quota cannot fill it.
	minClusterBytes = 3 * defaultStateBytes
	// messageBytes and elementBytes estimate the memory of a decoded message, and of an element
	// of a list or a map, without their text. They define the unit of the quotas, and never change.
	messageBytes, elementBytes = 192, 24
)

// holding is the estimated memory of one app's part of the state. Snapshots omit it, because
// loading their rows adds it up again.
type holding struct {
	app AppName
	// history is the part of bytes that releases take.
	bytes, history int64
}

// Prefix returns the start of the names that a pattern such as "pr-*" matches, and whether a is one.
func (a AppName) Prefix() (string, bool) { return strings.CutSuffix(string(a), "*") }

// keys returns the start of the APP/NAME keys of an app, or of all apps that a pattern matches.
func (a AppName) keys() string {
	if prefix, ok := a.Prefix(); ok {
		return prefix
	}
	return string(a) + "/"
}

// lineage yields the values under the patterns that match an app, the widest first, and then the app's own.
func lineage[T any](tree *radix[T], app AppName, suffix string) iter.Seq[T] {
	return func(yield func(T) bool) {
		var buf [keyBuffer]byte
		name, isPattern := app.Prefix()
		for i := range min(len(name), keyBuffer) {
			key := append(append(append(buf[:0], name[:i+1]...), '*'), suffix...)
			if value, ok := tree.Get(key); ok && !yield(value) {
				return
			}
		}
		if value, ok := tree.Get(append(append(buf[:0], name...), suffix...)); ok && !isPattern {
			yield(value)
		}
	}
}

// Account returns the app or the pattern whose quotas an app uses. That is the widest pattern
// that matches it, unless an admin has given the app or a narrower pattern a quota.
func (v *View) Account(app AppName) (account AppName) {
	for a := range lineage(v.apps, app, "") {
		if account == "" || a.Own.GetStorageBytes() > 0 || a.Own.GetStateBytes() > 0 {
			account = a.Name
		}
	}
	return cmp.Or(account, app)
}

// Sharing yields the apps that use a pattern's account, or else the app itself, with the estimated
// memory of each one's part of the state.
func (v *View) Sharing(app AppName) iter.Seq2[AppName, uint64] {
	return func(yield func(AppName, uint64) bool) {
		for h := range all(v.holdings, app.keys()) {
			if (h.app == app || v.Account(h.app) == app) && !yield(h.app, uint64(h.bytes)) {
				return
			}
		}
	}
}

// StateBytes adds up what Sharing yields.
func (v *View) StateBytes(app AppName) (used uint64) {
	for _, bytes := range v.Sharing(app) {
		used += bytes
	}
	return used
}

// StateQuota returns the limit on StateBytes for an app's account.
func (v *View) StateQuota(app AppName) uint64 { return v.stateQuota(app, ownBounds) }

func (v *View) stateQuota(app AppName, bounds *clusterpb.Bounds) uint64 {
	return cmp.Or(v.Limits(app).GetStateBytes(), uint64(bounds.GetAccountBytes()))
}

// ClusterState returns the estimated memory of all apps' state, and the limit beyond which only
// accounts with a quota of their own may grow. That is a quarter of the smallest voter's memory.
func (v *View) ClusterState() (used, limit uint64) { return v.clusterState(ownBounds) }

func (v *View) clusterState(bounds *clusterpb.Bounds) (used, limit uint64) {
	var least uint64
	for m := range all(v.members, "") {
		if m.Role == clusterpb.Role_ROLE_VOTER && (least == 0 || m.MemoryBytes < least) {
			least = m.MemoryBytes
		}
	}
	return uint64(v.held), max(least/4, uint64(bounds.GetClusterBytes()))
}

func (v *View) holding(app AppName) holding {
	h, _ := v.holdings.Get([]byte(app + "/"))
	return h
}

// charge adds to an app's holding. Every write of something that belongs to an app calls it.
func (tx txn) charge(app AppName, bytes int64, history bool) {
	tx.held += bytes
	h := tx.holding(app)
	h.app = app
	h.bytes = h.bytes + bytes
	if history {
		h.history += bytes
	}
	if h.bytes == 0 {
		tx.holdings = tx.holdings.Delete([]byte(app + "/"))
	} else if bytes != 0 {
		tx.holdings = tx.holdings.Insert([]byte(app+"/"), h)
	}
}

// checkAccount refuses a command that has added something beyond its account's quota, or beyond the
// cluster's limit. The release that records a change is no reason to refuse it, or a full app could
// not delete a trigger.
func (tx txn) checkAccount(before *View, cmd *clusterpb.Command) *clusterpb.Refusal {
	app := appOf(cmd)
	release := cmd.GetCommitRelease().GetRelease()
	old := before.holding(app)
	now := tx.holding(app)
	if old == now {
		return nil
	}
	refusal, overdrawn := tx.excess(app)
	if overdrawn {
		tx.forgetReleases(app, 2)
	}
	isRollback := release.GetRestores() != 0 || cmd.GetPutAlias().GetRollback()
	if IsSystemWrite(cmd) || isRollback {
		return nil
	}
	added := now.bytes - now.history - (old.bytes - old.history)
	addsOnlyHistory := added == 0 && release != nil && now.history > old.history
	if added > 0 || addsOnlyHistory && overdrawn {
		return refusal
	}
	return nil
}

// excess returns why an app may add nothing, or nil. overdrawn means that the state is far beyond
// a limit, where only history can take it.
func (tx txn) excess(app AppName) (refusal *clusterpb.Refusal, overdrawn bool) {
	account := tx.Account(app)
	if tx.held > tx.bounds.GetClusterBytes() && tx.Limits(app).GetStateBytes() == 0 {
		if used, limit := tx.clusterState(tx.bounds); used > limit {
			overdrawn = used > limit+limit/4
			refusal = refuse(clusterpb.RefusalCode_REFUSAL_CODE_LIMIT,
				"the resources of all apps would take %d of %d bytes; delete some apps, give the voters more memory, or exempt this app with `covey app limits '%s' --max-state SIZE`",
				used, limit, account)
		}
	}
	if used, quota := tx.StateBytes(account), tx.stateQuota(app, tx.bounds); used > quota {
		overdrawn = overdrawn || used/2 > max(quota, uint64(tx.bounds.GetAccountBytes()))
		refusal = refuse(clusterpb.RefusalCode_REFUSAL_CODE_LIMIT,
			"the functions, triggers, releases and other resources of app %s would take %d of %d bytes; delete some, or run `covey app limits '%[1]s' --max-state SIZE`",
			account, used, quota)
	}
	return refusal, overdrawn
}

// appOf returns the app to which a command may add something, be it only a release.
func appOf(cmd *clusterpb.Command) AppName {
	if _, row := unwrap(cmp.Or(cmd.GetPut().GetResource(), cmd.GetDelete().GetResource())); row != nil {
		return AppName(row.GetApp())
	}
	return AppName(cmp.Or(cmd.GetDeploy().GetApp(), cmd.GetPutAlias().GetApp(), cmd.GetDeleteFunction().GetApp(), cmd.GetCommitRelease().GetRelease().GetApp()))
}

// minWeight is the least that a row costs, so that an account with the default quota takes at most
// a quarter of the cluster's rows. It ignores a command's bounds, because deleting a row must
// return what adding it has cost.
func minWeight(rows func(*clusterpb.Bounds) int64) int64 {
	return 4 * absentBounds.GetAccountBytes() / rows(absentBounds)
}

// weigh estimates the memory of a message. Numbers and flags are free, so a pause adds nothing.
func weigh(m protoreflect.Message) int64 {
	bytes := int64(messageBytes)
	for field, value := range m.Range {
		switch {
		case field.IsMap():
			for key, element := range value.Map().Range {
				bytes += 2*elementBytes + int64(len(key.String())) + weighValue(field.MapValue().Kind(), element)
			}
		case field.IsList():
			for i := range value.List().Len() {
				bytes += elementBytes + weighValue(field.Kind(), value.List().Get(i))
			}
		default:
			bytes += weighValue(field.Kind(), value)
		}
	}
	return bytes
}

func weighValue(kind protoreflect.Kind, value protoreflect.Value) int64 {
	switch kind {
	case protoreflect.MessageKind:
		return weigh(value.Message())
	case protoreflect.StringKind:
		return int64(len(value.String()))
	case protoreflect.BytesKind:
		return int64(len(value.Bytes()))
	}
	return 0
}

// weight estimates the memory of a function, which may be nil.
func (f *Function) weight() (bytes int64) {
	if f == nil {
		return 0
	}
	for _, v := range f.Versions {
		bytes += weigh(v.Config.ProtoReflect())
	}
	for _, a := range f.Aliases {
		bytes += int64(messageBytes + len(a.Name) + len(a.Description))
	}
	return max(bytes, minWeight((*clusterpb.Bounds).GetFunctions))
}
