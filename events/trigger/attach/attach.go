// Package attach keeps the event plane in step with the definitions of sources and
// triggers: a trigger of a topic, bus, stream, bucket or table has a subscription, and
// what belongs to something that was deleted goes.
//
// Whoever changes a definition does its part at once (Change), so that a trigger misses
// nothing from the moment that its maker has an answer. The Keeper, which runs on the
// control leader, makes up for those that could not: a node died in between, or the event
// plane had no leader.
package attach

import (
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// queueOf is the queue that a trigger has for itself.
func queueOf(t *clusterpb.Trigger) string {
	return events.Name(events.KindTrigger, t.GetApp(), t.GetName())
}

// streamOf is the stream that a trigger subscribes to, or "": queues are worked off as
// they are, and the rest has no source.
func streamOf(t *clusterpb.Trigger) string {
	s := t.GetSource()
	if s == nil || s.GetKind() == string(state.QueueSource) {
		return ""
	}
	return events.Name(events.Kind(s.GetKind()), t.GetApp(), s.GetName())
}

// subscribe returns the subscription of a trigger. One that was made a while ago begins
// where its trigger did.
func subscribe(t *clusterpb.Trigger, now bool) *eventspb.Subscribe {
	s := &eventspb.Subscribe{Stream: streamOf(t), Queue: queueOf(t)}
	switch {
	case t.GetStartUnixMs() > 0:
		s.From = &eventspb.Subscribe_TimeUnixMs{TimeUnixMs: t.GetStartUnixMs()}
	case now:
		s.From = &eventspb.Subscribe_Now{Now: true}
	default:
		s.From = &eventspb.Subscribe_TimeUnixMs{TimeUnixMs: t.GetBoundUnixMs()}
	}
	return s
}

// Change returns what the event plane has to do when a trigger was made or changed; nil
// means nothing. old is nil for a new one.
func Change(old, t *clusterpb.Trigger) *eventspb.Txn {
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

// Replay has a trigger get the events since a time in Unix milliseconds again; nil if its
// source keeps none.
func Replay(t *clusterpb.Trigger, since int64) *eventspb.Txn {
	if streamOf(t) == "" {
		return nil
	}
	return &eventspb.Txn{Subscribes: []*eventspb.Subscribe{{
		Stream: streamOf(t), Queue: queueOf(t), Replay: true, From: &eventspb.Subscribe_TimeUnixMs{TimeUnixMs: since},
	}}}
}

// Delete returns what the event plane has to do when triggers were deleted.
func Delete(all ...*clusterpb.Trigger) *eventspb.Txn {
	txn := new(eventspb.Txn)
	for _, t := range all {
		if stream := streamOf(t); stream != "" {
			txn.Unsubscribes = append(txn.Unsubscribes, &eventspb.Unsubscribe{Stream: stream, Queue: queueOf(t)})
		}
		txn.Drops = append(txn.Drops, &eventspb.Drop{Queue: queueOf(t)})
	}
	return txn
}

// DeleteSource returns what the event plane has to do when a source was deleted, and
// triggers with it.
func DeleteSource(key state.SourceKey, triggers ...*clusterpb.Trigger) *eventspb.Txn {
	txn := Delete(triggers...)
	if key.Kind == state.QueueSource {
		txn.Drops = append(txn.Drops, &eventspb.Drop{Queue: key.String()})
	} else {
		txn.Drops = append(txn.Drops, &eventspb.Drop{Stream: key.String()}, &eventspb.Drop{Space: key.String()})
	}
	return txn
}

// differences returns what has to change in the event plane, as it was found, to fit the
// definitions in view.
func differences(view *state.View, found *eventspb.InspectResponse) []*eventspb.Txn {
	var txns []*eventspb.Txn
	has := map[[2]string]bool{} // stream and queue
	for _, st := range found.GetStreams() {
		key, ok := sourceOf(st.GetStream())
		if ok && view.Source(key) == nil {
			txns = append(txns, unchanged(DeleteSource(key), st.GetStream(), st.GetNewest()))
			continue
		}
		for _, cursor := range st.GetCursors() {
			kind, app, name, err := events.Split(cursor.GetQueue())
			if err != nil || kind != events.KindTrigger {
				continue
			}
			has[[2]string{st.GetStream(), cursor.GetQueue()}] = true
			if streamOf(view.Trigger(state.AppName(app), name)) != st.GetStream() {
				txns = append(txns, &eventspb.Txn{Unsubscribes: []*eventspb.Unsubscribe{{Stream: st.GetStream(), Queue: cursor.GetQueue()}}})
			}
		}
	}
	for _, q := range found.GetQueues() {
		kind, app, name, err := events.Split(q.GetQueue())
		gone := err == nil && kind == events.KindTrigger && view.Trigger(state.AppName(app), name) == nil
		if key, ok := sourceOf(q.GetQueue()); gone || ok && view.Source(key) == nil {
			drop := &eventspb.Txn{Drops: []*eventspb.Drop{{Queue: q.GetQueue()}}}
			txns = append(txns, unchanged(drop, q.GetQueue(), q.GetNewest()))
		}
	}
	for _, t := range view.Triggers("") {
		if stream := streamOf(t); stream != "" && !has[[2]string{stream, queueOf(t)}] {
			txns = append(txns, &eventspb.Txn{Subscribes: []*eventspb.Subscribe{subscribe(t, false)}})
		}
	}
	return txns
}

// unchanged has a transaction refused if a queue or stream got something after its newest
// place: it was made again meanwhile.
func unchanged(txn *eventspb.Txn, name string, newest uint64) *eventspb.Txn {
	txn.Conditions = append(txn.Conditions, &eventspb.Condition{
		Space: name, Test: &eventspb.Condition_Newest{Newest: newest},
	})
	return txn
}

// sourceOf reads the name of a source; other names are of triggers and functions.
func sourceOf(name string) (key state.SourceKey, ok bool) {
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
