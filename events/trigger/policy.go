package trigger

import (
	"math"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
)

// Default limits on a queue's in-flight messages.
const (
	// callsPerNode and messagesPerNode keep one function from taking more than a quarter of a
	// dispatcher's slots. Below them, the dispatcher finds out how many calls a function can take.
	callsPerNode, messagesPerNode = 1024, 4096
	// fallbackPerNode applies when the capacity is unknown: for outgoing requests and
	// deleted functions.
	fallbackPerNode = 16
	// forwardsPerNode applies to a trigger that feeds a source. Their writes share disk syncs.
	forwardsPerNode = 256
	// leasesPerCall is the number of deliveries per call that a function's limits allow. More
	// would only wait.
	leasesPerCall = 4
)

// spareAttempts is added to the broker's limit on lost leases, so that the dispatcher
// dead-letters a message first. Only the dispatcher writes the result and notifies
// destinations.
const spareAttempts = 3

// Policy returns the broker's policy for a queue or stream.
func (b *Bindings) Policy(name string) events.Policy {
	view := b.view()
	kind, app, rest, err := events.Split(name)
	if err != nil {
		return events.Policy{}
	} else if kind.Durable() {
		return b.durablePolicy(view, kind, app, rest)
	}
	if events.OwnershipOf(view, name).Lacking() {
		return events.Policy{Unknown: true}
	}
	switch kind {
	case events.KindSend:
		return events.Policy{Serve: true, Batch: 1, MaxInFlight: view.MemberCount() * fallbackPerNode, Attempts: dispatch.SendAttempts + spareAttempts}
	case events.KindSchedule: // a lost message would stop its schedule for good
		return events.Policy{Serve: true, MaxInFlight: view.MemberCount() * forwardsPerNode, Attempts: math.MaxInt}
	case events.KindAsync, events.KindTrigger, events.KindQueue:
		return b.queue(view, kind, state.SourceKey{Kind: state.QueueSource, App: state.AppName(app), Name: rest}, name)
	default:
		return stream(view, state.SourceKey{Kind: state.SourceKind(kind), App: state.AppName(app), Name: rest})
	}
}

// queue returns the policy for a queue that may have a trigger.
func (b *Bindings) queue(view *state.View, kind events.Kind, key state.SourceKey, name string) events.Policy {
	var p events.Policy
	if kind == events.KindQueue {
		source := view.Source(key)
		p.Lease = millis(source.GetVisibilityTimeoutMs())
		p.Attempts = int(source.GetMaxReceives())
	}
	t, _ := b.trigger(view, name)
	if t == nil {
		return p
	}
	compiled := b.bindOnce(view, t)
	if compiled.err != nil {
		return events.Policy{Unknown: true}
	}
	p.Serve = !t.GetPaused()
	p.Accept = compiled.accept
	p.Lease = 0
	p.Ordered = true
	p.Serve = p.Serve && !view.Connection(key.App, t.GetReceiver()).GetPaused()
	p.Batch = int(t.GetBatch())
	p.Window = millis(t.GetWindowMs())
	p.MaxInFlight = int(t.GetMaxConcurrency())
	p.PerGroup = groupLimits(t)
	p.Attempts = max(int(t.GetRetry().GetAttempts()), dispatch.MaxLosses) + spareAttempts
	taskPolicy(view, t, &p)
	if p.MaxInFlight == 0 {
		p.MaxInFlight = defaultInFlight(view, t)
	}
	if t.GetSchedule().GetNoOverlap() {
		p.MaxInFlight = 1
		p.Serial = true
	}
	if startsExecutions(view, t) {
		p.Batch = 1
		p.Window = 0
	}
	b.jobPolicy(view, t, &p)
	b.placePolicy(view, t, compiled.rule, &p)
	if awaitsNode(view, t) {
		p.Slots = func(string) int { return 0 }
	}
	return p
}

// bindOnce is like bind but does not cache default triggers.
func (b *Bindings) bindOnce(view *state.View, t *clusterpb.Trigger) *binding {
	if t.GetName() == "" {
		return b.compile(t, "raw")
	}
	return b.bind(view, t)
}

// defaultInFlight returns the in-flight limit for a trigger without maxConcurrency. It
// grows with the nodes that can run the function, unless the function's own limits are lower.
func defaultInFlight(view *state.View, t *clusterpb.Trigger) int {
	nodes := max(view.MemberCount(), 1)
	batch := max(int(t.GetBatch()), 1)
	v, err := view.Resolve(state.AppName(t.GetApp()), state.FunctionName(t.GetFunction()), t.GetQualifier(), 0)
	if t.GetTarget() != nil {
		return nodes * max(forwardsPerNode, batch)
	} else if err != nil {
		return nodes * fallbackPerNode * batch
	}
	eligible := 0
	for _, m := range view.Members() {
		if m.Eligible(v.Config) {
			eligible++
		}
	}
	calls := max(eligible*callsPerNode, leasesPerCall)
	if limit := int(v.Config.GetMaxInstances()) * int(v.Config.GetConcurrency()); limit > 0 { // 0 if either is unset
		calls = min(calls, limit*leasesPerCall)
	}
	if limit := int(v.Config.GetMaxConcurrency()); limit > 0 {
		calls = min(calls, limit*leasesPerCall)
	}
	return min(calls*batch, nodes*max(messagesPerNode, batch))
}

func stream(view *state.View, key state.SourceKey) events.Policy {
	source := view.Source(key)
	if source == nil {
		return events.Policy{Unknown: true}
	}
	return events.Policy{Retention: millis(source.GetRetentionMs())}
}

func millis(ms uint64) time.Duration { return time.Duration(ms) * time.Millisecond }
