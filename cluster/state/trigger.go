package state

import (
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// Trigger returns a trigger, or nil. It does not allocate.
func (v *View) Trigger(app AppName, name string) *clusterpb.Trigger {
	if len(app) > maxName || len(name) > maxName {
		return nil
	}
	var buf [keyBuffer]byte
	t, _ := v.triggers.Get(appendFunctionKey(buf[:0], app, FunctionName(name)))
	return t
}

// Triggers returns the triggers of an app by name, or of all apps if app is empty.
func (v *View) Triggers(app AppName) []*clusterpb.Trigger {
	if app == "" {
		return slices.Collect(all(v.triggers, ""))
	}
	return slices.Collect(all(v.triggers, string(app)+"/"))
}

// QueueTrigger returns the trigger that works a queue off, or nil. It does not
// allocate.
func (v *View) QueueTrigger(app AppName, queue string) *clusterpb.Trigger {
	return v.boundTo(string(QueueSource), app, queue)
}

// AsyncTrigger returns the trigger with the settings of a function's asynchronous
// calls, or nil: then the defaults apply. It does not allocate.
func (v *View) AsyncTrigger(fn FunctionKey) *clusterpb.Trigger {
	return v.boundTo(boundAsync, fn.App, string(fn.Name))
}

// SourceTriggers yields the triggers of a source by name.
func (v *View) SourceTriggers(key SourceKey) iter.Seq[*clusterpb.Trigger] {
	if key.Kind != QueueSource {
		return all(v.bound, key.String()+"/")
	}
	return func(yield func(*clusterpb.Trigger) bool) {
		if t := v.QueueTrigger(key.App, key.Name); t != nil {
			yield(t)
		}
	}
}

// FunctionTriggers yields the triggers of a function by name.
func (v *View) FunctionTriggers(fn FunctionKey) iter.Seq[*clusterpb.Trigger] {
	return all(v.bound, boundFunction+"/"+fn.String()+"/")
}

// Schedules yields the triggers of all apps that fire by the clock, disabled ones too.
func (v *View) Schedules() iter.Seq[*clusterpb.Trigger] { return all(v.bound, boundSchedule+"/") }

// Routes yields the triggers of an app that are routes, or of all apps if app is empty,
// disabled ones too.
func (v *View) Routes(app AppName) iter.Seq[*clusterpb.Trigger] {
	if app == "" {
		return all(v.bound, boundRoute+"/")
	}
	return all(v.bound, boundRoute+"/"+string(app)+"/")
}

// SameTriggers reports whether no source and no trigger changed between two views of
// one store: what was made from the older one (compiled patterns, tables of routes)
// still holds. It costs two comparisons.
func (v *View) SameTriggers(other *View) bool {
	return other != nil && v.sources == other.sources && v.triggers == other.triggers
}

// The beginnings of keys in View.bound that are not kinds of sources.
const (
	boundFunction = "function"
	boundAsync    = "async"
	boundSchedule = "schedule"
	boundRoute    = "route"
)

// boundTo looks up what can have one trigger only.
func (v *View) boundTo(kind string, app AppName, name string) *clusterpb.Trigger {
	if len(app) > maxName || len(name) > maxName {
		return nil
	}
	var buf [keyBuffer]byte
	b := append(buf[:0], kind...)
	b = append(b, '/')
	t, _ := v.bound.Get(appendFunctionKey(b, app, FunctionName(name)))
	return t
}

// bindings returns the keys that a trigger is found by: its source and its function.
// A queue and a function's asynchronous calls have one trigger each, whose name is not
// part of the key.
func bindings(t *clusterpb.Trigger) [][]byte {
	app, name := t.GetApp(), t.GetName()
	var from string
	switch s := t.GetFrom().(type) {
	case *clusterpb.Trigger_Source:
		from = s.Source.GetKind() + "/" + app + "/" + s.Source.GetName()
		if SourceKind(s.Source.GetKind()) != QueueSource {
			from += "/" + name
		}
	case *clusterpb.Trigger_Async:
		from = boundAsync + "/" + app + "/" + t.GetFunction()
	default:
		// Other kinds are indexed under the name of their field, such as boundSchedule.
		m := t.ProtoReflect()
		if field := m.WhichOneof(m.Descriptor().Oneofs().ByName("from")); field != nil {
			from = string(field.Name()) + "/" + app + "/" + name
		}
	}
	keys := [][]byte{[]byte(from)}
	if t.GetFunction() != "" {
		keys = append(keys, []byte(boundFunction+"/"+app+"/"+t.GetFunction()+"/"+name))
	}
	return keys
}

const (
	maxTriggers = 50_000
	// maxTriggerBytes bounds one trigger, because every node keeps all of them in memory.
	maxTriggerBytes = 512 << 10
)

// validateTrigger checks what the state itself relies on: names and size. The proposer
// validates the settings with package events/trigger, whose rules may change between
// releases without making replicas diverge.
func validateTrigger(t *clusterpb.Trigger) error {
	p := new(problems)
	p.add(checkApp(t.GetApp()))
	p.add(CheckSourceName(t.GetName()))
	p.text("description", t.GetDescription())
	answers := t.GetRoute().GetResponse() != nil
	if t.GetFunction() != "" {
		p.add(CheckFunctionName(FunctionName(t.GetFunction())))
		p.check(!answers, "a route that answers by itself has no function")
	} else {
		p.check(answers, "function is missing")
	}
	p.check(t.GetQualifier() == "" || t.GetQualifier() == Latest || isWord(t.GetQualifier(), maxAlias),
		"qualifier %q is neither a version nor an alias", clip(t.GetQualifier()))
	p.check(t.GetFrom() != nil, "the event source is missing")
	if s := t.GetSource(); s != nil {
		p.check(slices.Contains(SourceKinds(), SourceKind(s.GetKind())), "source.kind %q is not a kind of source", clip(s.GetKind()))
		p.add(CheckSourceName(s.GetName()))
	}
	p.check(proto.Size(t) <= maxTriggerBytes, "the trigger is larger than %d bytes", maxTriggerBytes)
	return p.err()
}
