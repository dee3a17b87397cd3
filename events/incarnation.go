package events

import (
	"slices"
	"strconv"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/errdefs"
)

// incarnationMark precedes the incarnation in a name, as in table/shop/carts#42. No user's name has it.
const incarnationMark = "#"

// ErrDeleted means that an operation was meant for a source or a trigger that has been deleted. Nothing
// changed. A retry reaches the successor of the same name, if there is one.
var ErrDeleted = errdefs.New(errdefs.ErrNotFound, "it was deleted in the meantime")

// SourceName returns the name of a source's queue, stream and keyspace.
func SourceName(s *clusterpb.Source) string {
	return WithIncarnation(state.SourceKeyOf(s).String(), s.GetIncarnation())
}

// TriggerQueue returns the name of a trigger's own queue and keyspace.
func TriggerQueue(t *clusterpb.Trigger) string {
	return WithIncarnation(Name(KindTrigger, t.GetApp(), state.BacklogOf(t)), t.GetIncarnation())
}

// WithIncarnation adds an incarnation to KIND/APP/NAME, unless it is 0.
func WithIncarnation(name string, incarnation uint64) string {
	if incarnation == 0 {
		return name
	}
	return IncarnationPrefix(name) + strconv.FormatUint(incarnation, 10)
}

// IncarnationPrefix returns the prefix that all incarnations of a name share.
func IncarnationPrefix(name string) string { return Plain(name) + incarnationMark }

// Incarnation returns the incarnation in a name, or 0.
func Incarnation(name string) uint64 {
	_, rest, found := strings.Cut(name, incarnationMark)
	if !found {
		return 0
	}
	digits, _, _ := strings.Cut(rest, "/")
	n, _ := strconv.ParseUint(digits, 10, 64)
	return n
}

// Plain returns a name without its incarnation, which is how users and metrics know it.
func Plain(name string) string {
	before, rest, _ := strings.Cut(name, incarnationMark)
	return before + strings.TrimLeft(rest, "0123456789")
}

// Ownership says what a view knows about the source or trigger to which a name belongs.
type Ownership int

const (
	// Unowned is for the names that belong to a function or to a whole app.
	Unowned Ownership = iota
	// Current means that the view has this incarnation.
	Current
	// Absent means that the view lacks it, and may be too old to know it.
	Absent
	// Deleted means that this incarnation has ended for good. Even an old view is right about that.
	Deleted
)

// OwnershipOf looks up the owner of a queue, stream or keyspace. It does not block.
func OwnershipOf(view *state.View, name string) Ownership {
	kind, app, rest, _ := Split(name) // a bad name has no kind
	if kind == KindUpload {
		kind = KindBucket
		rest, _, _ = strings.Cut(rest, "/")
	}
	var exists bool
	var current uint64
	switch {
	case kind == KindTrigger:
		t := view.BacklogTrigger(state.AppName(app), rest)
		exists = t != nil
		current = t.GetIncarnation()
	case slices.Contains(state.SourceKinds(), state.SourceKind(kind)):
		s := view.Source(state.SourceKey{Kind: state.SourceKind(kind), App: state.AppName(app), Name: rest})
		exists = s != nil
		current = s.GetIncarnation()
	default:
		return Unowned
	}
	meant := Incarnation(name)
	sawCreation := meant != 0 && meant <= uint64(view.Index())
	switch {
	case exists && meant == current:
		return Current
	case sawCreation || meant < current:
		return Deleted
	}
	return Absent
}

// Lacking reports whether a name has an owner that the view lacks. That proves a deletion if the view
// was read consistently after the name was found in the store.
func (o Ownership) Lacking() bool { return o == Absent || o == Deleted }
