package state

import (
	"cmp"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

const (
	maxTriggers     = 50_000
	maxTriggerBytes = 512 << 10
	// patternGrowth is how many times larger than its text a compiled event pattern can be.
	patternGrowth = 32
	// passTriggers is the remedy for triggers that block a deletion.
	passTriggers = "pass --triggers to delete them too"
)

func triggerTable() table[*clusterpb.Trigger] {
	return table[*clusterpb.Trigger]{
		max:     (*clusterpb.Bounds).GetTriggers,
		details: "function receiver target paused source route.auth route.domains",
		admit:   txn.admitTrigger,
		index:   txn.indexTrigger,

		derivedBytes: func(t *clusterpb.Trigger) int { return patternGrowth * (len(t.GetPattern()) + len(t.GetAttributes())) },
	}
}

// trigger checks what the state itself relies on, which is names. The proposer
// validates the settings with package events/trigger.
func (p *problems) trigger(t *clusterpb.Trigger) {
	p.text("description", t.GetDescription())
	if t.GetBacklog() != "" {
		p.add(CheckSourceName(t.GetBacklog()))
	}
	static := t.GetRoute().GetResponse() != nil
	if t.GetFunction() != "" {
		p.add(CheckFunctionName(FunctionName(t.GetFunction())))
		p.check(!static, "a route with a static response cannot have a function")
	} else {
		forwards := t.GetReceiver() != "" || t.GetTarget() != nil
		p.check(static || t.GetRoute().GetFiles().GetBucket() != "" || forwards, "function is missing")
	}
	p.check(t.GetQualifier() == "" || t.GetQualifier() == Latest || isWord(t.GetQualifier(), maxAlias),
		"qualifier %q is neither a version nor an alias", clip(t.GetQualifier()))
	p.check(t.GetFrom() != nil, "the event source is missing")
	for _, s := range []*clusterpb.SourceRef{t.GetSource(), t.GetTarget()} {
		if s != nil {
			p.check(slices.Contains(SourceKinds(), SourceKind(s.GetKind())), "source.kind %q is not a kind of source", clip(s.GetKind()))
			p.add(CheckSourceName(s.GetName()))
		}
	}
}

// admitTrigger requires the trigger's function and source to exist. Destinations need not, so
// that two functions can refer to each other.
func (tx txn) admitTrigger(old, t *clusterpb.Trigger) *clusterpb.Refusal {
	_, from := RemoteOf(t)
	if old != nil && InputOf(old) == InputOf(t) && BacklogOf(old) == BacklogOf(t) {
		t.BoundUnixMs = old.GetBoundUnixMs()
	}
	t.BoundUnixMs = cmp.Or(t.GetBoundUnixMs(), tx.timeMs) // a renamed trigger brings its own
	if refusal := tx.checkBacklog(old, t); refusal != nil {
		return refusal
	}
	if refusal := tx.checkBinding(old, t); refusal != nil {
		return refusal
	}
	if refusal := tx.checkDomains(t); refusal != nil {
		return refusal
	}
	if refusal := tx.checkReceiver(t); refusal != nil {
		return refusal
	}
	return tx.checkEngine(AppName(t.GetApp()), from.GetConnection(), "trigger/"+t.GetName())
}

// checkBacklog refuses to share or abandon a backlog. A release first frees those of the triggers that it writes.
func (tx txn) checkBacklog(old, t *clusterpb.Trigger) *clusterpb.Refusal {
	app := AppName(t.GetApp())
	owner := tx.BacklogTrigger(app, BacklogOf(t))
	ownsAnother := old != nil && tx.BacklogTrigger(app, BacklogOf(old)) == old
	if owner != old && (owner != nil || ownsAnother) {
		return raced(app)
	}
	return nil
}

// checkBinding checks that a trigger's function, source and target exist, and that an exclusive
// source has no other trigger.
func (tx txn) checkBinding(old, t *clusterpb.Trigger) *clusterpb.Refusal {
	app := AppName(t.GetApp())
	fn := FunctionKey{App: app, Name: FunctionName(t.GetFunction())}
	rests := t.GetPaused() && old.GetFunction() == t.GetFunction() // a rollback may have removed its task
	if fn.Name != "" && !rests && tx.Owner(fn.App, fn.Name) == nil {
		return noFunction(fn)
	}
	for _, s := range []*clusterpb.SourceRef{t.GetSource(), t.GetTarget()} {
		if s != nil && tx.Source(SourceKey{Kind: SourceKind(s.GetKind()), App: app, Name: s.GetName()}) == nil {
			return sourceTable().missing(&clusterpb.Source{Kind: s.GetKind(), App: t.GetApp(), Name: s.GetName()})
		}
	}
	from := tx.Source(SourceKey{Kind: SourceKind(t.GetSource().GetKind()), App: app, Name: t.GetSource().GetName()})
	if len(from.GetKey()) > 0 && t.GetPrefix()+t.GetSuffix() != "" {
		return invalid(`trigger %s: prefix and suffix do not apply to a typed table; use a pattern, such as {"detail": {"key": {"id": [{"prefix": "a"}]}}}`, t.GetName())
	}
	var other *clusterpb.Trigger
	if s := t.GetSource(); SourceKind(s.GetKind()) == QueueSource {
		other = tx.QueueTrigger(app, s.GetName())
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

func (tx txn) indexTrigger(old, t *clusterpb.Trigger) {
	for _, key := range bindings(old) {
		if holder, _ := tx.bound.Get(key); holder.GetName() == old.GetName() { // a release may have passed it on
			tx.bound = tx.bound.Delete(key)
		}
	}
	for _, key := range bindings(t) {
		tx.bound = tx.bound.Insert(key, t)
	}
}

func (tx txn) dropTriggers(triggers []*clusterpb.Trigger) {
	for _, t := range triggers {
		triggerTable().drop(tx, t)
	}
}

// Destinations returns where a trigger sends the outcomes of its events. Those that it lacks are nil.
func Destinations(t *clusterpb.Trigger) []*clusterpb.Destination {
	return []*clusterpb.Destination{t.GetOnSuccess(), t.GetOnFailure(), t.GetDeadLetter()}
}

// triggersUsing returns, as trigger/NAME, the triggers that are bound to an object, and those
// that have it as a destination of that kind and name, or as their authorizer.
func (v *View) triggersUsing(bound []*clusterpb.Trigger, app AppName, kind, name string) (users []string) {
	isDestination := func(to *clusterpb.Destination) bool {
		target, _, _ := strings.Cut(to.GetName(), ":")
		return to.GetKind() == kind && target == name
	}
	for _, t := range v.Triggers(app) {
		authorizer := &clusterpb.Destination{Kind: boundFunction, Name: t.GetRoute().GetAuthorizer().GetFunction()}
		keyCheck := &clusterpb.Destination{Kind: boundFunction, Name: t.GetRoute().GetAuthorizer().GetKeyCheck()}
		named := slices.ContainsFunc(append(Destinations(t), authorizer, keyCheck), isDestination)
		if named || slices.Contains(bound, t) {
			users = append(users, "trigger/"+t.GetName())
		}
	}
	return users
}
