package assign

import (
	"time"
	_ "time/tzdata" // a bare machine may have no time zone database

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
)

// SilentAfter is how long the leader waits for a sign of life before it moves a
// node's shares. Shorter, a busy or briefly cut off node would lose them for
// nothing; longer, a dead node's part of max lies idle.
const SilentAfter = 15 * time.Second

// Liveness is what the leader knows about a member.
type Liveness struct {
	// LastContact is when the leader itself last heard from it, not when gossip
	// said so. It carries a monotonic reading of the leader's clock.
	LastContact time.Time
}

// Change is one step of a plan: an assignment to put, or one to drop.
type Change struct {
	Version state.VersionKey
	// Put replaces the version's assignment; nil drops it.
	Put *state.Assignment
}

// Plan returns what must change in the assignments, in order of versions. It is
// deterministic and depends on its arguments alone. A member that live does not
// name counts as silent.
func Plan(view *state.View, live map[state.NodeID]Liveness, now time.Time) []Change {
	p := planner{view: view}
	for _, m := range view.Members() {
		if m.Draining {
			continue
		}
		l, known := live[m.ID]
		p.members = append(p.members, candidate{m, !known || now.Sub(l.LastContact) >= SilentAfter})
	}
	var changes []Change
	z := zones{}
	for _, f := range view.Functions("") {
		for _, v := range f.Versions {
			least := 0
			if f.Named(v.Key.Number) {
				least = provisionedAt(v.Config, now, z)
			}
			if c, ok := p.version(v, least); ok {
				changes = append(changes, c)
			}
		}
	}
	return changes
}

// candidate is a member that does not drain.
type candidate struct {
	*state.Member
	silent bool
}

type planner struct {
	view    *state.View
	members []candidate
}

// version plans one version and reports whether anything must change.
func (p *planner) version(v *state.Version, least int) (Change, bool) {
	old := p.view.Assignment(v.Key)
	limited := v.Config.GetMax() > 0
	if !limited && least == 0 {
		return Change{Version: v.Key}, old != nil
	}
	var prev []state.NodeShare
	if old != nil {
		prev = old.Places
	}
	places := state.Split(v, p.nodes(v.Config, old), prev, least)
	if len(places) == 0 {
		// No place is what a missing assignment means for a version with a
		// max; for one without it means everywhere, which is right as well.
		return Change{Version: v.Key}, old != nil
	}
	next := &state.Assignment{Version: v.Key, Everywhere: !limited, Places: places}
	return Change{Version: v.Key, Put: next}, old == nil || !old.Equal(next)
}

// nodes returns the members that share a version: the live ones that are able
// to run it, else the silent ones among them that hold a share already.
func (p *planner) nodes(cfg *clusterpb.VersionConfig, old *state.Assignment) []state.NodeID {
	var live, holders []state.NodeID
	for _, m := range p.members {
		if !m.Eligible(cfg) {
			continue
		}
		if !m.silent {
			live = append(live, m.ID)
			continue
		}
		if old != nil {
			if _, holds := old.Place(m.ID); holds {
				holders = append(holders, m.ID)
			}
		}
	}
	if len(live) > 0 {
		return live
	}
	return holders
}

// zones finds time zones, each once.
type zones map[string]*time.Location

// of returns a zone. One that this release does not know is UTC: a deploy refuses it,
// so that it comes from a newer database.
func (z zones) of(name string) *time.Location {
	if loc, ok := z[name]; ok {
		return loc
	}
	loc, err := time.LoadLocation(name)
	if err != nil {
		loc = time.UTC
	}
	z[name] = loc
	return loc
}

// provisionedAt is how many instances of a version are kept warm at a time: the
// greatest of min and the windows that are open.
func provisionedAt(cfg *clusterpb.VersionConfig, now time.Time, z zones) int {
	most := cfg.GetMin()
	for _, w := range cfg.GetProvisioned() {
		if w.GetCount() > most && open(w, now.In(z.of(w.GetZone()))) {
			most = w.GetCount()
		}
	}
	return int(most)
}

// open reports whether a window is open at a local time. Clocks that are set forward
// or back move its ends with them, as they move the people it is for.
func open(w *clusterpb.Provision, at time.Time) bool {
	minute := uint32(at.Hour()*60 + at.Minute())
	begins := func(day time.Weekday) bool { return w.GetDays() == 0 || w.GetDays()&(1<<day) != 0 }
	today := begins(at.Weekday())
	from, to := w.GetFromMinute(), w.GetToMinute()
	switch {
	case from == to:
		return today
	case from < to:
		return today && from <= minute && minute < to
	default: // over midnight
		return (today && minute >= from) || (begins((at.Weekday()+6)%7) && minute < to)
	}
}

// windowed reports whether what is kept warm depends on the time of the week.
func windowed(view *state.View) bool {
	for _, f := range view.Functions("") {
		for _, v := range f.Versions {
			if len(v.Config.GetProvisioned()) > 0 && f.Named(v.Key.Number) {
				return true
			}
		}
	}
	return false
}

const (
	// batchChanges and batchPlaces bound one command to about a megabyte, so
	// that a plan of a large cluster does not stall other writes behind it.
	batchChanges = 512
	batchPlaces  = 16_384
)

// Commands packs changes into as few commands as their bounds allow, in order.
// The proposer fills in level, time and id.
func Commands(changes []Change) []*clusterpb.Command {
	var cmds []*clusterpb.Command
	var op *clusterpb.PutAssignments
	count, places := 0, 0
	for _, c := range changes {
		size := 0
		if c.Put != nil {
			size = len(c.Put.Places)
		}
		if op == nil || count == batchChanges || places+size > batchPlaces {
			op, count, places = new(clusterpb.PutAssignments), 0, 0
			cmds = append(cmds, &clusterpb.Command{Op: &clusterpb.Command_PutAssignments{PutAssignments: op}})
		}
		if c.Put != nil {
			op.Put = append(op.Put, c.Put.PB())
		} else {
			op.Drop = append(op.Drop, c.Version.Ref())
		}
		count, places = count+1, places+size
	}
	return cmds
}
