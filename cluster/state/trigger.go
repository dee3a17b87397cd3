package state

import (
	"cmp"
	"fmt"
	"iter"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// Trigger returns a trigger, or nil. It does not allocate.
func (v *View) Trigger(app AppName, name string) *clusterpb.Trigger {
	return Get[*clusterpb.Trigger](v, app, name)
}

// Triggers returns an app's triggers, sorted by name. An empty app matches all apps.
func (v *View) Triggers(app AppName) []*clusterpb.Trigger { return List[*clusterpb.Trigger](v, app) }

// BacklogOf returns the name of a trigger's queue and position. It outlasts a rename.
func BacklogOf(t *clusterpb.Trigger) string { return cmp.Or(t.GetBacklog(), t.GetName()) }

// BacklogTrigger returns the trigger that has a backlog, or nil. It does not allocate.
func (v *View) BacklogTrigger(app AppName, backlog string) *clusterpb.Trigger {
	return v.boundTo(boundBacklog, app, backlog)
}

// StartOf returns the Unix milliseconds at which a trigger's position begins. 0 means now, and 1 all records.
func StartOf(t *clusterpb.Trigger) int64 { return cmp.Or(t.GetResumeUnixMs(), t.GetStartUnixMs()) }

// InputOf identifies the source, or the topic on a server, that a trigger reads. It is "" for other triggers and nil.
func InputOf(t *clusterpb.Trigger) string {
	if kind, from := RemoteOf(t); from != nil {
		return fmt.Sprintf("%s/%s/%s %s", kind, from.GetConnection(), from.GetName(), from.GetGroup())
	} else if s := t.GetSource(); s != nil {
		return s.GetKind() + "/" + s.GetName()
	}
	return ""
}

// OutputOf identifies the function, connection or source that gets a trigger's events.
func OutputOf(t *clusterpb.Trigger) string {
	if s := t.GetTarget(); s != nil {
		return s.GetKind() + "/" + s.GetName()
	} else if t.GetReceiver() != "" {
		return "connection/" + t.GetReceiver()
	}
	return t.GetFunction()
}

// DefinitionOf returns a copy of what a trigger's author wrote, without its pause, position and timestamps.
func DefinitionOf(t *clusterpb.Trigger) *clusterpb.Trigger {
	t = proto.CloneOf(t)
	t.Paused = t.GetPaused() && !t.GetPausedByHand()
	t.PausedByHand = false
	t.Revision = 0
	t.CreatedUnixMs = 0
	t.UpdatedUnixMs = 0
	t.Backlog = ""
	t.Incarnation = 0
	t.BoundUnixMs = 0
	t.ResumeUnixMs = 0
	t.ByHand = false
	return t
}

// SameDefinition reports whether two triggers differ at most in what [DefinitionOf] leaves out.
func SameDefinition(a, b *clusterpb.Trigger) bool {
	if a == b || a == nil || b == nil {
		return a == b
	}
	x, y := DefinitionOf(a), DefinitionOf(b)
	if b.GetPausedByHand() { // that hides whether its author has paused it too
		x.Paused = false
	}
	return proto.Equal(x, y)
}

// QueueTrigger returns the trigger that consumes a queue, or nil. It does not allocate.
func (v *View) QueueTrigger(app AppName, queue string) *clusterpb.Trigger {
	return v.boundTo(string(QueueSource), app, queue)
}

// AsyncTrigger returns the trigger that configures a function's asynchronous calls, or
// nil if the defaults apply. It does not allocate.
func (v *View) AsyncTrigger(fn FunctionKey) *clusterpb.Trigger {
	return v.boundTo(boundAsync, fn.App, string(fn.Name))
}

// SourceTriggers yields a source's triggers in name order.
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

// FunctionTriggers yields a function's triggers in name order.
func (v *View) FunctionTriggers(fn FunctionKey) iter.Seq[*clusterpb.Trigger] {
	return all(v.bound, boundFunction+"/"+fn.String()+"/")
}

// Schedules yields all schedule triggers, including paused ones.
func (v *View) Schedules() iter.Seq[*clusterpb.Trigger] { return all(v.bound, boundSchedule+"/") }

// Routes yields an app's route triggers, including paused ones. An empty app matches
// all apps.
func (v *View) Routes(app AppName) iter.Seq[*clusterpb.Trigger] {
	if app == "" {
		return all(v.bound, boundRoute+"/")
	}
	return all(v.bound, boundRoute+"/"+string(app)+"/")
}

// SameTriggers reports whether two views of one store have the same sources, triggers and
// connections, so that derived data such as route tables can be reused. It only compares
// pointers.
func (v *View) SameTriggers(other *View) bool {
	return sameRows[*clusterpb.Source](v, other) && sameRows[*clusterpb.Trigger](v, other) && sameRows[*clusterpb.Connection](v, other)
}

// Key prefixes in View.bound, in addition to the source kinds.
const (
	boundFunction = "function"
	boundBacklog  = "backlog"
	boundAsync    = "async"
	boundSchedule = "schedule"
	boundRoute    = "route"
)

// boundTo returns the trigger of an exclusive source.
func (v *View) boundTo(kind string, app AppName, name string) *clusterpb.Trigger {
	var buf [keyBuffer]byte
	b := append(buf[:0], kind...)
	b = append(b, '/')
	t, _ := v.bound.Get(appendFunctionKey(b, app, FunctionName(name)))
	return t
}

// bindings returns a trigger's index keys, for its source, backlog and function. Queues and
// asynchronous calls have only one trigger, so their keys omit its name.
func bindings(t *clusterpb.Trigger) [][]byte {
	if t == nil {
		return nil
	}
	app := t.GetApp()
	name := t.GetName()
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
	keys := [][]byte{[]byte(from), []byte(boundBacklog + "/" + app + "/" + BacklogOf(t))}
	if t.GetFunction() != "" {
		keys = append(keys, []byte(boundFunction+"/"+app+"/"+t.GetFunction()+"/"+name))
	}
	return keys
}
