package trigger

import (
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
)

// How many messages of one queue are at work at once, for each node of the cluster.
const (
	// perNode is the most: a quarter of a node's places (dispatch.Config), so that one slow
	// function cannot take them all.
	perNode = 256
	// unmeasured is for work of which nobody knows how much fits: requests to elsewhere, and
	// functions that are gone.
	unmeasured = 16
	// ahead is how many messages are handed out for each call that can run. More would fill
	// the function's own queue, and those who wait for an answer would be refused.
	ahead = 4
)

// lossesSpared is how many more times than its attempts a message is handed out whose
// node is lost each time. The dispatcher gives it up before, with all that follows.
const lossesSpared = 3

// Policy says how the events leader treats a queue or a stream. It is the source of
// events.Policy.
func (b *Bindings) Policy(name string) events.Policy {
	view := b.view()
	kind, app, rest, err := events.Split(name)
	if err != nil {
		return events.Policy{}
	}
	switch kind {
	case events.KindSend:
		return events.Policy{Serve: true, Batch: 1, InFlight: view.MemberCount() * unmeasured, Attempts: defaultAttempts + lossesSpared}
	case events.KindAsync, events.KindTrigger, events.KindQueue:
		return b.queue(view, kind, state.SourceKey{Kind: state.QueueSource, App: state.AppName(app), Name: rest}, name)
	default:
		return stream(view, state.SourceKey{Kind: state.SourceKind(kind), App: state.AppName(app), Name: rest})
	}
}

// queue is the policy of a queue that may have a trigger.
func (b *Bindings) queue(view *state.View, kind events.Kind, key state.SourceKey, name string) events.Policy {
	var p events.Policy
	if kind == events.KindQueue {
		source := view.Source(key)
		if source == nil {
			return events.Policy{Unknown: true}
		}
		p.Lease, p.Attempts = millis(source.GetVisibilityTimeoutMs()), int(source.GetMaxReceives())
	}
	t, _ := b.trigger(view, name)
	if t == nil {
		p.Unknown = kind == events.KindTrigger
		return p
	}
	made := b.bindOnce(view, t)
	if made.err != nil {
		return events.Policy{Unknown: true}
	}
	p.Serve, p.Accept, p.Lease = !t.GetDisabled(), made.accept, 0
	p.Batch, p.Window, p.InFlight = int(t.GetBatch()), millis(t.GetWindowMs()), int(t.GetMaxConcurrency())
	p.Attempts = int(t.GetRetry().GetAttempts()) + lossesSpared
	if p.InFlight == 0 {
		p.InFlight = bound(view, t)
	}
	if t.GetSchedule().GetNoOverlap() {
		p.InFlight = 1
	}
	return p
}

// bindOnce is bind for triggers that may have been made up for the question.
func (b *Bindings) bindOnce(view *state.View, t *clusterpb.Trigger) *binding {
	if t.GetName() == "" {
		return newBinding(t)
	}
	return b.bind(view, t)
}

// bound is how many messages may be at work if the trigger does not say so: a few times
// as many as its function can run at once, by its own limits and the memory of the nodes.
func bound(view *state.View, t *clusterpb.Trigger) int {
	nodes, batch := max(view.MemberCount(), 1), max(int(t.GetBatch()), 1)
	v, err := view.Resolve(state.AppName(t.GetApp()), state.FunctionName(t.GetFunction()), t.GetQualifier(), 0)
	if err != nil {
		return nodes * unmeasured * batch
	}
	room := 0
	for _, m := range view.Members() {
		if m.Eligible(v.Config) {
			room += int(m.MemoryBytes / max(v.Config.GetMemoryBytes(), 1))
		}
	}
	if most := int(v.Config.GetMax()); most > 0 {
		room = min(room, most)
	}
	room *= max(int(v.Config.GetConcurrency()), 1)
	if most := int(v.Config.GetReserved()); most > 0 {
		room = min(room, most)
	}
	return min(max(room, 1)*ahead, nodes*perNode) * batch
}

func stream(view *state.View, key state.SourceKey) events.Policy {
	source := view.Source(key)
	if source == nil {
		return events.Policy{Unknown: true}
	}
	return events.Policy{Keep: millis(source.GetRetentionMs())}
}

func millis(ms uint64) time.Duration { return time.Duration(ms) * time.Millisecond }
