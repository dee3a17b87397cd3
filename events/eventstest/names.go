package eventstest

import (
	"strings"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
)

// Stored returns the name under which the store keeps a source or a trigger, given as KIND/APP/NAME. If the view has
// no such thing, it returns name.
func Stored(view *state.View, name string) string {
	kind, rest, _ := strings.Cut(name, "/")
	app, own, _ := strings.Cut(rest, "/")
	if t := view.BacklogTrigger(state.AppName(app), own); t != nil && events.Kind(kind) == events.KindTrigger {
		return events.TriggerQueue(t)
	}
	if s := view.Source(state.SourceKey{Kind: state.SourceKind(kind), App: state.AppName(app), Name: own}); s != nil {
		return events.SourceName(s)
	}
	return name
}
