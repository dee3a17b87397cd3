package state

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// putSource keeps the message of the command: nobody else has it.
func (d txn) putSource(op *clusterpb.PutSource, res *clusterpb.Result) *clusterpb.Refusal {
	s := op.GetSource()
	if err := validateSource(s); err != nil {
		return invalid("%v", err)
	}
	key := SourceKeyOf(s)
	old := d.Source(key)
	if refusal := checkPut(key.String(), old != nil, old.GetRevision(), op); refusal != nil {
		return refusal
	}
	s.CreatedUnixMs = old.GetCreatedUnixMs()
	if old == nil {
		if d.sources.Len() >= maxSources {
			return refuse(clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "the cluster has %d sources already", maxSources)
		}
		s.CreatedUnixMs = d.timeMs
	}
	s.Revision, s.UpdatedUnixMs = uint64(d.index), d.timeMs
	res.Revision = s.Revision
	d.setSource(s)
	return nil
}

// checkPut holds what a writer expects against what there is. A thing that should have a
// revision and does not exist was deleted by someone else, so it is not made again.
func checkPut(name string, exists bool, revision uint64, op interface {
	GetExpectedRevision() uint64
	GetCreateOnly() bool
},
) *clusterpb.Refusal {
	want := op.GetExpectedRevision()
	switch {
	case exists && op.GetCreateOnly():
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_EXISTS, "%s exists already", name)
	case !exists && want != 0:
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND, "%s does not exist", name)
	case want != 0 && want != revision:
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_CONFLICT, "%s is at revision %d, not %d: read it again", name, revision, want)
	}
	return nil
}

// deleteSource drops the definition. What the event plane holds of it is dropped by the
// proposer, afterwards.
func (d txn) deleteSource(op *clusterpb.DeleteSource) *clusterpb.Refusal {
	key := SourceKey{Kind: SourceKind(op.GetKind()), App: AppName(op.GetApp()), Name: op.GetName()}
	if d.Source(key) == nil {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND, "no source %q", clip(key.String()))
	}
	bound := slices.Collect(d.SourceTriggers(key))
	if !op.GetWithTriggers() {
		if refusal := d.needed(key.String(), bound, key.App, string(key.Kind), key.Name); refusal != nil {
			return refusal
		}
	}
	for _, t := range bound {
		d.dropTrigger(t)
	}
	d.sources, _, _ = d.sources.Delete(appendSourceKey(nil, key))
	return nil
}

// needed refuses to delete what triggers are bound to, or have as a destination. kind
// and name are the destination's.
func (d txn) needed(what string, bound []*clusterpb.Trigger, app AppName, kind, name string) *clusterpb.Refusal {
	var names []string
	for _, t := range bound {
		names = append(names, t.GetName())
	}
	for t := range all(d.triggers, string(app)+"/") {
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
	return refuse(clusterpb.RefusalCode_REFUSAL_CODE_IN_USE, "triggers need %s: %s", what, strings.Join(names, ", "))
}

// putTrigger checks that function and source exist, so that no trigger leads nowhere.
// Destinations may come later: two functions can have each other.
func (d txn) putTrigger(op *clusterpb.PutTrigger, res *clusterpb.Result) *clusterpb.Refusal {
	t := op.GetTrigger()
	if err := validateTrigger(t); err != nil {
		return invalid("%v", err)
	}
	app := AppName(t.GetApp())
	old := d.Trigger(app, t.GetName())
	if refusal := checkPut("trigger "+t.GetApp()+"/"+t.GetName(), old != nil, old.GetRevision(), op); refusal != nil {
		return refusal
	}
	if refusal := d.checkBinding(t); refusal != nil {
		return refusal
	}
	t.CreatedUnixMs, t.BoundUnixMs = d.timeMs, d.timeMs
	if old != nil {
		t.CreatedUnixMs = old.GetCreatedUnixMs()
		if proto.Equal(old.GetSource(), t.GetSource()) {
			t.BoundUnixMs = old.GetBoundUnixMs()
		}
		d.dropTrigger(old)
	} else if d.triggers.Len() >= maxTriggers {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "the cluster has %d triggers already", maxTriggers)
	}
	t.Revision, t.UpdatedUnixMs = uint64(d.index), d.timeMs
	res.Revision = t.Revision
	d.setTrigger(t)
	return nil
}

// checkBinding checks both ends of a trigger, and that nobody else has a place that only
// one can have.
func (d txn) checkBinding(t *clusterpb.Trigger) *clusterpb.Refusal {
	app := AppName(t.GetApp())
	if fn := (FunctionKey{App: app, Name: FunctionName(t.GetFunction())}); fn.Name != "" && d.Function(fn.App, fn.Name) == nil {
		return noFunction(fn)
	}
	var other *clusterpb.Trigger
	if s := t.GetSource(); s != nil {
		key := SourceKey{Kind: SourceKind(s.GetKind()), App: app, Name: s.GetName()}
		if d.Source(key) == nil {
			return refuse(clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND, "no source %q", key)
		}
		if key.Kind == QueueSource {
			other = d.QueueTrigger(app, key.Name)
		}
	}
	if t.GetAsync() != nil {
		other = d.AsyncTrigger(FunctionKey{App: app, Name: FunctionName(t.GetFunction())})
	}
	if other != nil && other.GetName() != t.GetName() {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_EXISTS,
			"trigger %q takes these events already: a topic gives each trigger its own copy", other.GetName())
	}
	return nil
}

func (d txn) deleteTrigger(op *clusterpb.DeleteTrigger) *clusterpb.Refusal {
	t := d.Trigger(AppName(op.GetApp()), op.GetName())
	name := clip(op.GetApp() + "/" + op.GetName())
	if t == nil {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND, "no trigger %q", name)
	}
	if want := op.GetExpectedRevision(); want != 0 && want != t.GetRevision() {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_CONFLICT,
			"trigger %q is at revision %d, not %d: read it again", name, t.GetRevision(), want)
	}
	d.dropTrigger(t)
	return nil
}

func (d txn) setSource(s *clusterpb.Source) {
	d.sources, _, _ = d.sources.Insert(appendSourceKey(nil, SourceKeyOf(s)), s)
}

func (d txn) setTrigger(t *clusterpb.Trigger) {
	d.triggers, _, _ = d.triggers.Insert(triggerKey(t), t)
	for _, key := range bindings(t) {
		d.bound, _, _ = d.bound.Insert(key, t)
	}
}

func (d txn) dropTrigger(t *clusterpb.Trigger) {
	d.triggers, _, _ = d.triggers.Delete(triggerKey(t))
	for _, key := range bindings(t) {
		d.bound, _, _ = d.bound.Delete(key)
	}
}

func triggerKey(t *clusterpb.Trigger) []byte {
	return appendFunctionKey(nil, AppName(t.GetApp()), FunctionName(t.GetName()))
}
