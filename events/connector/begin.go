package connector

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
)

// Named reports whether the user has named the feed's group or consumer, which is then not Covey's to delete.
func (f *Feed) Named() bool { return f.ServerGroup() != f.Group }

// ServerGroup returns the name of the feed's consumer group, consumer or slot.
func (f *Feed) ServerGroup() string {
	_, from := state.RemoteOf(f.Trigger)
	return cmp.Or(from.GetGroup(), f.Group)
}

// Start returns the Unix milliseconds at which the feed's trigger starts, which is 1 for all records.
func (f *Feed) Start() int64 { return cmp.Or(state.StartOf(f.Trigger), f.Trigger.GetBoundUnixMs()) }

// Begins reports whether the feed's trigger has just been stored for the first time. [Client.Check]
// must then fix its start on the server.
func (f *Feed) Begins() bool {
	return f.Trigger.GetRevision() != 0 && f.Trigger.GetBoundUnixMs() == f.Trigger.GetUpdatedUnixMs()
}

// BeginTrigger fixes the start of a trigger that was stored with that revision, if it is new and
// consumes from a server. Until then, the start goes by timestamps, which others choose.
func (m *Manager) BeginTrigger(ctx context.Context, t *clusterpb.Trigger, revision uint64) error {
	if f := feedOfTrigger(m.cfg.View(), t); f == nil || f.Kind == string(state.PostgresSource) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	for n := 0; ; n++ {
		view := m.cfg.View()
		if stored := view.Trigger(state.AppName(t.GetApp()), t.GetName()); stored.GetRevision() >= revision {
			if f := feedOfTrigger(view, stored); f != nil && f.Begins() {
				return m.use(ctx, f.App, f.Connection, func(c Client) error { return c.Check(ctx, f) })
			}
			return nil
		} else if !backoff.Sleep(ctx, backoff.Exponential(10*time.Millisecond, time.Second, n)) {
			return fmt.Errorf("wait for this node to see the trigger: %w", ctx.Err())
		}
	}
}

func feedOfTrigger(view *state.View, t *clusterpb.Trigger) *Feed {
	ref := t.GetSource()
	return FeedOf(t, view.Source(state.SourceKey{Kind: state.SourceKind(ref.GetKind()), App: state.AppName(t.GetApp()), Name: ref.GetName()}))
}

// proposed returns the feed of a trigger or source that is about to be stored, with the group
// that it has now. It refuses a named group that another trigger has in view.
func proposed(now, view *state.View, t *clusterpb.Trigger, s *clusterpb.Source) (*Feed, error) {
	if t == nil {
		return FeedOf(nil, s), nil
	}
	t = proto.CloneOf(t)
	_, from := state.RemoteOf(t)
	if old := now.BacklogTrigger(state.AppName(t.GetApp()), state.BacklogOf(t)); state.InputOf(old) == state.InputOf(t) {
		t.BoundUnixMs = old.GetBoundUnixMs()
		t.Incarnation = old.GetIncarnation()
	}
	for _, other := range view.Triggers(state.AppName(t.GetApp())) {
		kind, was := state.RemoteOf(other)
		sameGroup := from.GetGroup() != "" && was.GetGroup() == from.GetGroup() && was.GetConnection() == from.GetConnection()
		sameScope := kind == "kafka" || was.GetName() == from.GetName()
		if other.GetName() != t.GetName() && sameGroup && sameScope {
			return nil, fmt.Errorf("trigger %s already has the group %s; choose another name", other.GetName(), from.GetGroup())
		}
	}
	return feedOfTrigger(view, t), nil
}
