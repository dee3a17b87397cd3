package state

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// putSource creates or updates a source. It takes ownership of the command's message.
func (tx txn) putSource(op *clusterpb.PutSource, res *clusterpb.Result) *clusterpb.Refusal {
	s := op.GetSource()
	if err := validateSource(s); err != nil {
		return invalid("%v", err)
	}
	key := SourceKeyOf(s)
	old := tx.Source(key)
	if refusal := checkPut(key.String(), old != nil, old.GetRevision(), op); refusal != nil {
		return refusal
	}
	if old != nil && (old.GetConnection() != s.GetConnection() || old.GetRemote() != s.GetRemote()) {
		return invalid("%s cannot move to or from a connection, because its events would stay behind; create another source", key)
	}
	if refusal := tx.checkConnection(key.App, s.GetConnection(), s.GetKind()+"/"+s.GetName()); refusal != nil {
		return refusal
	}
	s.CreatedUnixMs = old.GetCreatedUnixMs()
	if old == nil {
		if tx.sources.Len() >= maxSources {
			return refuse(clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "the cluster has reached its limit of %d sources", maxSources)
		}
		s.CreatedUnixMs = tx.timeMs
	}
	s.Revision, s.UpdatedUnixMs = uint64(tx.index), tx.timeMs
	res.Revision = s.Revision
	tx.setSource(s)
	return nil
}

// checkPut checks a write's preconditions. A write with an expected revision does not
// recreate an object that was deleted concurrently.
func checkPut(name string, exists bool, revision uint64, op interface {
	GetExpectedRevision() uint64
	GetCreateOnly() bool
},
) *clusterpb.Refusal {
	want := op.GetExpectedRevision()
	switch {
	case exists && op.GetCreateOnly():
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_EXISTS, "%s already exists", name)
	case !exists && want != 0:
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND, "%s does not exist", name)
	case want != 0 && want != revision:
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_CONFLICT, "%s is at revision %d, not %d: read it again", name, revision, want)
	}
	return nil
}

// deleteSource removes the definition. The proposer then deletes the source's data from
// the event system.
func (tx txn) deleteSource(op *clusterpb.DeleteSource) *clusterpb.Refusal {
	key := SourceKey{Kind: SourceKind(op.GetKind()), App: AppName(op.GetApp()), Name: op.GetName()}
	if tx.Source(key) == nil {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND, "no source %q", clip(key.String()))
	}
	bound := slices.Collect(tx.SourceTriggers(key))
	if !op.GetWithTriggers() {
		if refusal := tx.checkUnused(key.String(), bound, key.App, string(key.Kind), key.Name); refusal != nil {
			return refusal
		}
	}
	for _, t := range bound {
		tx.dropTrigger(t)
	}
	tx.sources, _, _ = tx.sources.Delete(appendSourceKey(nil, key))
	return nil
}

// checkUnused refuses to delete an object that triggers are bound to or use as a
// destination. kind and name identify it as a destination.
func (tx txn) checkUnused(what string, bound []*clusterpb.Trigger, app AppName, kind, name string) *clusterpb.Refusal {
	var names []string
	for _, t := range bound {
		names = append(names, t.GetName())
	}
	for t := range all(tx.triggers, string(app)+"/") {
		for _, to := range []*clusterpb.Destination{t.GetOnSuccess(), t.GetOnFailure()} {
			target, _, _ := strings.Cut(to.GetName(), ":")
			if to.GetKind() == kind && target == name && !slices.Contains(names, t.GetName()) {
				names = append(names, t.GetName())
			}
		}
	}
	if len(names) == 0 {
		return nil
	}
	return refuse(clusterpb.RefusalCode_REFUSAL_CODE_IN_USE, "%s is used by triggers: %s; pass --triggers to delete them too", what, strings.Join(names, ", "))
}

// putTrigger creates or updates a trigger. Its function and source must exist.
// Destinations need not, so that two functions can refer to each other.
func (tx txn) putTrigger(op *clusterpb.PutTrigger, res *clusterpb.Result) *clusterpb.Refusal {
	t := op.GetTrigger()
	if err := validateTrigger(t); err != nil {
		return invalid("%v", err)
	}
	app := AppName(t.GetApp())
	old := tx.Trigger(app, t.GetName())
	if refusal := checkPut("trigger "+t.GetApp()+"/"+t.GetName(), old != nil, old.GetRevision(), op); refusal != nil {
		return refusal
	}
	_, from := RemoteOf(t)
	if refusal := cmp.Or(tx.checkBinding(t), tx.checkDomains(t), tx.checkConnection(app, from.GetConnection(), "trigger/"+t.GetName())); refusal != nil {
		return refusal
	}
	t.CreatedUnixMs, t.BoundUnixMs = tx.timeMs, tx.timeMs
	if old != nil {
		t.CreatedUnixMs = old.GetCreatedUnixMs()
		if _, was := RemoteOf(old); proto.Equal(old.GetSource(), t.GetSource()) && proto.Equal(was, from) {
			t.BoundUnixMs = old.GetBoundUnixMs()
		}
		tx.dropTrigger(old)
	} else if tx.triggers.Len() >= maxTriggers {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "the cluster has reached its limit of %d triggers", maxTriggers)
	}
	t.Revision, t.UpdatedUnixMs = uint64(tx.index), tx.timeMs
	res.Revision = t.Revision
	tx.setTrigger(t)
	return nil
}

// checkBinding checks that a trigger's function and source exist, and that an exclusive
// source has no other trigger.
func (tx txn) checkBinding(t *clusterpb.Trigger) *clusterpb.Refusal {
	app := AppName(t.GetApp())
	if fn := (FunctionKey{App: app, Name: FunctionName(t.GetFunction())}); fn.Name != "" && tx.Function(fn.App, fn.Name) == nil {
		return noFunction(fn)
	}
	if name := t.GetEndpoint(); name != "" && tx.Endpoint(app, name) == nil {
		return noEndpoint(t.GetApp() + "/" + name)
	}
	var other *clusterpb.Trigger
	if s := t.GetSource(); s != nil {
		key := SourceKey{Kind: SourceKind(s.GetKind()), App: app, Name: s.GetName()}
		if tx.Source(key) == nil {
			return refuse(clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND, "no source %q", key)
		}
		if key.Kind == QueueSource {
			other = tx.QueueTrigger(app, key.Name)
		}
	}
	if t.GetAsync() != nil {
		other = tx.AsyncTrigger(FunctionKey{App: app, Name: FunctionName(t.GetFunction())})
	}
	if other != nil && other.GetName() != t.GetName() {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_EXISTS,
			"trigger %q already consumes these events: use a topic to give each trigger its own copy", other.GetName())
	}
	return nil
}

func (tx txn) deleteTrigger(op *clusterpb.DeleteTrigger) *clusterpb.Refusal {
	t := tx.Trigger(AppName(op.GetApp()), op.GetName())
	name := clip(op.GetApp() + "/" + op.GetName())
	if t == nil {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND, "no trigger %q", name)
	}
	if want := op.GetExpectedRevision(); want != 0 && want != t.GetRevision() {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_CONFLICT,
			"trigger %q is at revision %d, not %d: read it again", name, t.GetRevision(), want)
	}
	tx.dropTrigger(t)
	return nil
}

func (tx txn) setSource(s *clusterpb.Source) {
	tx.sources, _, _ = tx.sources.Insert(appendSourceKey(nil, SourceKeyOf(s)), s)
}

func (tx txn) setTrigger(t *clusterpb.Trigger) {
	tx.triggers, _, _ = tx.triggers.Insert(triggerKey(t), t)
	for _, key := range bindings(t) {
		tx.bound, _, _ = tx.bound.Insert(key, t)
	}
}

func (tx txn) dropTrigger(t *clusterpb.Trigger) {
	tx.triggers, _, _ = tx.triggers.Delete(triggerKey(t))
	for _, key := range bindings(t) {
		tx.bound, _, _ = tx.bound.Delete(key)
	}
}

func triggerKey(t *clusterpb.Trigger) []byte {
	return appendFunctionKey(nil, AppName(t.GetApp()), FunctionName(t.GetName()))
}
