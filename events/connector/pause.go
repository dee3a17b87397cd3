package connector

import (
	"slices"

	"github.com/covey-dev/covey/cluster/state"
)

// paused returns an error that wraps [state.ErrPaused] if the feed's connection is paused.
func paused(view *state.View, f *Feed) error {
	return state.CheckNotPaused(view.Connection(state.AppName(f.App), f.Connection))
}

// unchanged reports whether the feed is stored already, and asks the same of its server. Such a
// feed may be stored again while its connection is paused, although nothing can be checked.
func (f *Feed) unchanged(view *state.View) bool {
	if t := f.Trigger; t != nil {
		return state.InputOf(view.BacklogTrigger(state.AppName(f.App), state.BacklogOf(t))) == state.InputOf(t)
	}
	old := view.Source(state.SourceKeyOf(f.Source))
	return old.GetConnection() == f.Connection && old.GetRemote() == f.Remote && slices.Equal(old.GetTables(), f.Source.GetTables())
}
