package trigger

import (
	"context"
	"fmt"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// OwnerOf splits the broker's name of a queue into the parts by which users know it. They differ
// from those of [events.Split] if the queue's trigger was renamed.
func OwnerOf(view *state.View, queue string) (kind events.Kind, app, name string) {
	kind, app, name, _ = events.Split(queue) // the broker's names are always valid
	if t := view.BacklogTrigger(state.AppName(app), name); kind == events.KindTrigger && t != nil {
		name = t.GetName()
	}
	return kind, app, name
}

// streamOf returns the stream that a trigger of a view subscribes to, or "" if it has none. It accepts nil.
func streamOf(view *state.View, t *clusterpb.Trigger) string {
	ref := t.GetSource()
	if ref == nil || !kindOf(t).Subscribes {
		return ""
	}
	return events.SourceName(view.Source(state.SourceKey{Kind: state.SourceKind(ref.GetKind()), App: state.AppName(t.GetApp()), Name: ref.GetName()}))
}

// subscribe returns a trigger's subscription. Without an explicit start, it begins now
// or, for a repair, when the trigger was bound to its source.
func subscribe(view *state.View, t *clusterpb.Trigger, now bool) *eventspb.Subscribe {
	s := &eventspb.Subscribe{Stream: streamOf(view, t), Queue: events.TriggerQueue(t)}
	switch {
	case state.StartOf(t) > 0:
		s.From = &eventspb.Subscribe_TimeUnixMs{TimeUnixMs: state.StartOf(t)}
	case now:
		s.From = &eventspb.Subscribe_Now{Now: true}
	default:
		s.From = &eventspb.Subscribe_TimeUnixMs{TimeUnixMs: t.GetBoundUnixMs()}
	}
	return s
}

// changeTxn returns the transaction that moves the subscription of a trigger of after, or nil if it stays.
func changeTxn(before, after *state.View, t *clusterpb.Trigger) *eventspb.Txn {
	var from string
	if old := before.BacklogTrigger(state.AppName(t.GetApp()), state.BacklogOf(t)); old.GetIncarnation() == t.GetIncarnation() {
		from = streamOf(before, old)
	}
	to := streamOf(after, t)
	if from == to {
		return nil
	}
	txn := new(eventspb.Txn)
	if from != "" {
		txn.Unsubscribes = append(txn.Unsubscribes, &eventspb.Unsubscribe{Stream: from, Queue: events.TriggerQueue(t)})
	}
	if to != "" {
		txn.Subscribes = append(txn.Subscribes, subscribe(after, t, true))
	}
	return txn
}

// Follow returns the transactions that take an app's subscriptions and data from one view to a later
// one. They subscribe before they drop anything. However late they are, they drop nothing of a successor.
func Follow(before, after *state.View, app state.AppName) (txns []*eventspb.Txn) {
	for _, t := range after.Triggers(app) {
		if txn := changeTxn(before, after, t); txn != nil {
			txns = append(txns, txn)
		}
	}
	for _, old := range before.Triggers(app) {
		if queue := events.TriggerQueue(old); events.OwnershipOf(after, queue).Lacking() {
			txn := DropTxn(queue)
			if stream := streamOf(before, old); stream != "" {
				txn.Unsubscribes = []*eventspb.Unsubscribe{{Stream: stream, Queue: queue}}
			}
			txns = append(txns, txn)
		}
	}
	for _, old := range before.Sources(app, "") {
		if name := events.SourceName(old); events.OwnershipOf(after, name).Lacking() {
			txns = append(txns, DropTxn(name))
		}
	}
	return txns
}

// ReplayTxn returns the transaction that rewinds a trigger to a time in Unix
// milliseconds, or nil if its source does not retain events.
func ReplayTxn(view *state.View, t *clusterpb.Trigger, since int64) *eventspb.Txn {
	if streamOf(view, t) == "" {
		return nil
	}
	return &eventspb.Txn{Subscribes: []*eventspb.Subscribe{{
		Stream: streamOf(view, t), Queue: events.TriggerQueue(t), Replay: true, From: &eventspb.Subscribe_TimeUnixMs{TimeUnixMs: since},
	}}}
}

// DropTxn returns the transaction that removes the queue, stream and keyspace of a deleted source or trigger.
func DropTxn(name string) *eventspb.Txn {
	return &eventspb.Txn{Drops: []*eventspb.Drop{{Queue: name, Stream: name, Keyspace: name}}}
}

// differences returns the transactions that reconcile the broker's state with the
// definitions in view.
func differences(view *state.View, found *eventspb.InspectResponse) []*eventspb.Txn {
	var txns []*eventspb.Txn
	has := map[[2]string]bool{} // stream and queue
	for _, st := range found.GetStreams() {
		if events.OwnershipOf(view, st.GetStream()).Lacking() {
			txns = append(txns, ifUnchanged(DropTxn(st.GetStream()), st.GetStream(), st.GetNewest()))
			continue
		}
		for _, cursor := range st.GetCursors() {
			kind, app, name, err := events.Split(cursor.GetQueue())
			if err != nil || kind != events.KindTrigger {
				continue
			}
			has[[2]string{st.GetStream(), cursor.GetQueue()}] = true
			t := view.BacklogTrigger(state.AppName(app), name)
			if events.TriggerQueue(t) != cursor.GetQueue() || streamOf(view, t) != st.GetStream() {
				txns = append(txns, &eventspb.Txn{Unsubscribes: []*eventspb.Unsubscribe{{Stream: st.GetStream(), Queue: cursor.GetQueue()}}})
			}
		}
	}
	for _, q := range found.GetQueues() {
		if orphaned(view, q) {
			txns = append(txns, ifUnchanged(DropTxn(q.GetQueue()), q.GetQueue(), q.GetNewest()))
		}
	}
	for _, t := range view.Triggers("") {
		if stream := streamOf(view, t); stream != "" && !has[[2]string{stream, events.TriggerQueue(t)}] {
			txns = append(txns, &eventspb.Txn{Subscribes: []*eventspb.Subscribe{subscribe(view, t, false)}})
		}
	}
	return txns
}

// orphaned reports whether a queue may be dropped because its trigger, function, connection or source was deleted.
func orphaned(view *state.View, q *eventspb.QueueInfo) bool {
	kind, appName, name, _ := events.Split(q.GetQueue()) // a bad name has no kind
	app := state.AppName(appName)
	// A deleted function's queues stay while they hold messages, so that its dead letters can be read.
	empty := q.GetReady()+q.GetDelayed()+q.GetLeased()+q.GetDead() == 0
	switch kind {
	case events.KindAsync:
		return empty && view.Owner(app, state.FunctionName(name)) == nil
	case events.KindSend:
		return empty && view.Owner(app, state.FunctionName(name)) == nil && view.Connection(app, name) == nil
	}
	return events.OwnershipOf(view, q.GetQueue()).Lacking()
}

// ifUnchanged makes txn fail if the queue or stream has received anything after newest,
// which means that it is in use again. That protects the names without an incarnation, such as a function's.
func ifUnchanged(txn *eventspb.Txn, name string, newest uint64) *eventspb.Txn {
	txn.Conditions = append(txn.Conditions, &eventspb.Condition{
		Keyspace: name, Test: &eventspb.Condition_Newest{Newest: newest},
	})
	return txn
}

// parseSourceKey parses a source's name. It returns false for trigger and function
// queues.
func parseSourceKey(name string) (key state.SourceKey, ok bool) {
	kind, app, rest, err := events.Split(name)
	if err != nil {
		return key, false
	}
	for _, k := range state.SourceKinds() {
		if string(k) == string(kind) {
			return state.SourceKey{Kind: k, App: state.AppName(app), Name: rest}, true
		}
	}
	return key, false
}

const (
	// pollInterval is how often the Syncer checks for changed definitions.
	pollInterval = time.Second
	// resyncInterval is how often it reconciles even if nothing changed.
	resyncInterval = 5 * time.Minute
)

// Broker is the part of the event broker that a Syncer uses.
type Broker interface {
	Sizes(ctx context.Context, app string) (map[string]uint64, error)
	Inspect(ctx context.Context, prefix string) (*eventspb.InspectResponse, error)
	Commit(ctx context.Context, txn *eventspb.Txn) (*eventspb.Outcome, error)
}

// Syncer repairs subscriptions and completes deletions. The API commits the result of Follow right
// after a change, but the node may fail in between. The Syncer runs on the control leader and
// applies the missed changes. All fields are required.
type Syncer struct {
	Broker Broker
	View   func() *state.View
	// Fresh returns a view that includes every write acknowledged before the call.
	Fresh  func(ctx context.Context) (*state.View, error)
	Logger zerolog.Logger
}

// Run reconciles after each definition change and periodically, until ctx is done. It
// retries failures at the next poll.
func (s *Syncer) Run(ctx context.Context) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	var done *state.View // the last view reconciled
	var at time.Time
	failing := false
	for {
		view := s.View()
		if !view.SameTriggers(done) || !view.SameFunctions(done) || time.Since(at) > resyncInterval {
			err := s.Sync(ctx)
			if err == nil {
				done = view
				at = time.Now()
			} else if !failing && ctx.Err() == nil {
				s.Logger.Warn().Err(err).Msg("failed to sync trigger subscriptions; retrying")
			}
			failing = err != nil
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// Sync reconciles once. It inspects the broker before reading the definitions, so
// anything without a definition must have been deleted.
func (s *Syncer) Sync(ctx context.Context) error {
	found, err := s.Broker.Inspect(ctx, "")
	if err != nil {
		return fmt.Errorf("inspect the event broker: %w", err)
	}
	names, err := s.Broker.Sizes(ctx, "*") // unlike Inspect, it also lists keyspaces
	if err != nil {
		return fmt.Errorf("inspect the event broker: %w", err)
	}
	view, err := s.Fresh(ctx)
	if err != nil {
		return fmt.Errorf("read trigger definitions: %w", err)
	}
	txns := differences(view, found)
	for name := range names {
		if events.OwnershipOf(view, name) == events.Deleted {
			txns = append(txns, DropTxn(name))
		}
	}
	for _, txn := range txns {
		if _, err := s.Broker.Commit(ctx, txn); err != nil {
			return fmt.Errorf("update subscriptions: %w", err)
		}
	}
	return nil
}
