package trigger

import (
	"context"
	"fmt"
	"time"

	"github.com/rs/zerolog"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// queueOf returns the name of a trigger's own queue.
func queueOf(t *clusterpb.Trigger) string {
	return events.Name(events.KindTrigger, t.GetApp(), state.BacklogOf(t))
}

// OwnerOf splits the broker's name of a queue into the parts by which users know it. They differ
// from those of [events.Split] if the queue's trigger was renamed.
func OwnerOf(view *state.View, queue string) (kind events.Kind, app, name string) {
	kind, app, name, _ = events.Split(queue) // the broker's names are always valid
	if t := view.BacklogTrigger(state.AppName(app), name); kind == events.KindTrigger && t != nil {
		name = t.GetName()
	}
	return kind, app, name
}

// streamOf returns the stream that a trigger subscribes to, or "" if its kind does not
// subscribe.
func streamOf(t *clusterpb.Trigger) string {
	s := t.GetSource()
	if s == nil || !kindOf(t).Subscribes {
		return ""
	}
	return events.Name(events.Kind(s.GetKind()), t.GetApp(), s.GetName())
}

// subscribe returns a trigger's subscription. Without an explicit start, it begins now
// or, for a repair, when the trigger was bound to its source.
func subscribe(t *clusterpb.Trigger, now bool) *eventspb.Subscribe {
	s := &eventspb.Subscribe{Stream: streamOf(t), Queue: queueOf(t)}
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

// ChangeTxn returns the transaction that updates the subscription of a created or
// changed trigger, or nil if none is needed. old is nil for a new trigger.
func ChangeTxn(old, t *clusterpb.Trigger) *eventspb.Txn {
	if proto.Equal(old.GetSource(), t.GetSource()) && old != nil {
		return nil
	}
	txn := new(eventspb.Txn)
	if stream := streamOf(old); old != nil && stream != "" {
		txn.Unsubscribes = append(txn.Unsubscribes, &eventspb.Unsubscribe{Stream: stream, Queue: queueOf(old)})
	}
	if streamOf(t) != "" {
		txn.Subscribes = append(txn.Subscribes, subscribe(t, true))
	}
	if len(txn.GetSubscribes())+len(txn.GetUnsubscribes()) == 0 {
		return nil
	}
	return txn
}

// Follow returns the transactions that take an app's subscriptions from one view to the next. They
// subscribe before they drop anything.
func Follow(before, after *state.View, app state.AppName) (txns []*eventspb.Txn) {
	for _, t := range after.Triggers(app) {
		if txn := ChangeTxn(before.BacklogTrigger(app, state.BacklogOf(t)), t); txn != nil {
			txns = append(txns, txn)
		}
	}
	for _, old := range before.Triggers(app) {
		if after.BacklogTrigger(app, state.BacklogOf(old)) == nil {
			txns = append(txns, DeleteTxn(old))
		}
	}
	return txns
}

// ReplayTxn returns the transaction that rewinds a trigger to a time in Unix
// milliseconds, or nil if its source does not retain events.
func ReplayTxn(t *clusterpb.Trigger, since int64) *eventspb.Txn {
	if streamOf(t) == "" {
		return nil
	}
	return &eventspb.Txn{Subscribes: []*eventspb.Subscribe{{
		Stream: streamOf(t), Queue: queueOf(t), Replay: true, From: &eventspb.Subscribe_TimeUnixMs{TimeUnixMs: since},
	}}}
}

// DeleteTxn returns the transaction that cleans up after deleted triggers.
func DeleteTxn(all ...*clusterpb.Trigger) *eventspb.Txn {
	txn := new(eventspb.Txn)
	for _, t := range all {
		if stream := streamOf(t); stream != "" {
			txn.Unsubscribes = append(txn.Unsubscribes, &eventspb.Unsubscribe{Stream: stream, Queue: queueOf(t)})
		}
		txn.Drops = append(txn.Drops, &eventspb.Drop{Queue: queueOf(t), Keyspace: queueOf(t)})
	}
	return txn
}

// DeleteSourceTxn returns the transaction that cleans up after a deleted source and its
// triggers.
func DeleteSourceTxn(key state.SourceKey, triggers ...*clusterpb.Trigger) *eventspb.Txn {
	txn := DeleteTxn(triggers...)
	if key.Kind == state.QueueSource {
		txn.Drops = append(txn.Drops, &eventspb.Drop{Queue: key.String(), Keyspace: key.String()})
	} else {
		txn.Drops = append(txn.Drops, &eventspb.Drop{Stream: key.String()}, &eventspb.Drop{Keyspace: key.String()})
	}
	return txn
}

// differences returns the transactions that reconcile the broker's state with the
// definitions in view.
func differences(view *state.View, found *eventspb.InspectResponse) []*eventspb.Txn {
	var txns []*eventspb.Txn
	has := map[[2]string]bool{} // stream and queue
	for _, st := range found.GetStreams() {
		key, ok := parseSourceKey(st.GetStream())
		if ok && view.Source(key) == nil {
			txns = append(txns, ifUnchanged(DeleteSourceTxn(key), st.GetStream(), st.GetNewest()))
			continue
		}
		for _, cursor := range st.GetCursors() {
			kind, app, name, err := events.Split(cursor.GetQueue())
			if err != nil || kind != events.KindTrigger {
				continue
			}
			has[[2]string{st.GetStream(), cursor.GetQueue()}] = true
			if streamOf(view.BacklogTrigger(state.AppName(app), name)) != st.GetStream() {
				txns = append(txns, &eventspb.Txn{Unsubscribes: []*eventspb.Unsubscribe{{Stream: st.GetStream(), Queue: cursor.GetQueue()}}})
			}
		}
	}
	for _, q := range found.GetQueues() {
		if orphaned(view, q) {
			drop := &eventspb.Txn{Drops: []*eventspb.Drop{{Queue: q.GetQueue()}}}
			txns = append(txns, ifUnchanged(drop, q.GetQueue(), q.GetNewest()))
		}
	}
	for _, t := range view.Triggers("") {
		if stream := streamOf(t); stream != "" && !has[[2]string{stream, queueOf(t)}] {
			txns = append(txns, &eventspb.Txn{Subscribes: []*eventspb.Subscribe{subscribe(t, false)}})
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
	case events.KindTrigger:
		return view.BacklogTrigger(app, name) == nil
	case events.KindAsync:
		return empty && view.Function(app, state.FunctionName(name)) == nil
	case events.KindSend:
		return empty && view.Function(app, state.FunctionName(name)) == nil && view.Connection(app, name) == nil
	}
	key, ok := parseSourceKey(q.GetQueue())
	return ok && view.Source(key) == nil
}

// ifUnchanged makes txn fail if the queue or stream has received anything after newest,
// which means that it was recreated.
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
	Inspect(ctx context.Context, prefix string) (*eventspb.InspectResponse, error)
	Commit(ctx context.Context, txn *eventspb.Txn) (*eventspb.Outcome, error)
}

// Syncer repairs subscriptions. The API commits a ChangeTxn right after it saves a
// trigger, but the node may fail in between. The Syncer runs on the control leader and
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
	view, err := s.Fresh(ctx)
	if err != nil {
		return fmt.Errorf("read trigger definitions: %w", err)
	}
	for _, txn := range differences(view, found) {
		if _, err := s.Broker.Commit(ctx, txn); err != nil {
			return fmt.Errorf("update subscriptions: %w", err)
		}
	}
	return nil
}
