package assign

import (
	"time"
	_ "time/tzdata" // a bare machine may have no time zone database

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
)

// UnreachableAfter is how long the leader goes without contact before it moves a node's
// shares. A shorter time would needlessly move the shares of a busy or briefly
// partitioned node, and a longer one leaves a dead node's share unused.
const UnreachableAfter = 15 * time.Second

// Liveness is the leader's view of a member's health.
type Liveness struct {
	// LastContact is when the leader last heard from the member directly, not through
	// gossip. It has a monotonic clock reading.
	LastContact time.Time
}

// Change replaces or drops one assignment.
type Change struct {
	Version state.VersionKey
	// Put replaces the version's assignment; nil drops it.
	Put *state.Assignment
}

// Plan returns the required assignment changes, sorted by version. It is a pure
// function. A member missing from live counts as unreachable.
func Plan(view *state.View, live map[state.NodeID]Liveness, now time.Time) []Change {
	p := planner{view: view}
	for _, m := range view.Members() {
		if m.Draining {
			continue
		}
		l, known := live[m.ID]
		p.members = append(p.members, candidate{m, !known || now.Sub(l.LastContact) >= UnreachableAfter})
	}
	var changes []Change
	z := zones{}
	for _, f := range view.StoredFunctions("") {
		for _, v := range f.Versions {
			provisioned := 0
			if f.Aliased(v.Key.Number) {
				provisioned = provisionedAt(v.Config, now, z)
			}
			if c, ok := p.version(v, provisioned); ok {
				changes = append(changes, c)
			}
		}
	}
	return changes
}

// candidate is a member that is not draining.
type candidate struct {
	*state.Member
	unreachable bool
}

type planner struct {
	view    *state.View
	members []candidate
}

// version plans one version and reports whether anything must change.
func (p *planner) version(v *state.Version, provisioned int) (Change, bool) {
	old := p.view.Assignment(v.Key)
	limited := v.Config.GetMaxInstances() > 0
	if !limited && provisioned == 0 {
		return Change{Version: v.Key}, old != nil
	}
	var prev []state.NodeShare
	if old != nil {
		prev = old.Shares
	}
	shares := state.Split(v, p.nodes(v.Config, old), prev, provisioned)
	if len(shares) == 0 {
		// Drop the assignment. The version then runs nowhere if it has a max, and
		// everywhere otherwise.
		return Change{Version: v.Key}, old != nil
	}
	next := &state.Assignment{Version: v.Key, Everywhere: !limited, Shares: shares}
	return Change{Version: v.Key, Put: next}, old == nil || !old.Equal(next)
}

// nodes returns the [state.ShareHolders] among the live, eligible members. If there are none, it returns the
// unreachable ones that already have a share.
func (p *planner) nodes(cfg *clusterpb.VersionConfig, old *state.Assignment) []state.NodeID {
	var live []*state.Member
	var holders []state.NodeID
	for _, m := range p.members {
		if !m.Eligible(cfg) {
			continue
		}
		if !m.unreachable {
			live = append(live, m.Member)
			continue
		}
		if old != nil {
			if _, holds := old.Of(m.ID); holds {
				holders = append(holders, m.ID)
			}
		}
	}
	if len(live) > 0 {
		return state.ShareHolders(live)
	}
	return holders
}

// zones caches time zones.
type zones map[string]*time.Location

// of returns the named zone, or UTC if it is unknown. Deploys validate zones, so an
// unknown one must come from a newer time zone database.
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

// provisionedAt returns how many instances to keep warm at time now: the largest of min
// and the open windows.
func provisionedAt(cfg *clusterpb.VersionConfig, now time.Time, z zones) int {
	peak := cfg.GetMinInstances()
	for _, w := range cfg.GetProvisioned() {
		if w.GetCount() > peak && open(w, now.In(z.of(w.GetZone()))) {
			peak = w.GetCount()
		}
	}
	return int(peak)
}

// open reports whether a window is open at a local time. Windows follow daylight saving
// changes.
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
	default: // spans midnight
		sinceYesterday := begins((at.Weekday()+6)%7) && minute < to
		return (today && minute >= from) || sinceYesterday
	}
}

// windowed reports whether any aliased version has provisioning windows.
func windowed(view *state.View) bool {
	for _, f := range view.Functions("") {
		for _, v := range f.Versions {
			if len(v.Config.GetProvisioned()) > 0 && f.Aliased(v.Key.Number) {
				return true
			}
		}
	}
	return false
}

const (
	// batchChanges and batchPlaces limit a command to about a megabyte, so that a large
	// plan does not stall other writes.
	batchChanges = 512
	batchPlaces  = 16_384
)

// Commands packs changes, in order, into as few commands as the limits allow. The
// proposer fills in the level, time and ID.
func Commands(changes []Change) []*clusterpb.Command {
	var cmds []*clusterpb.Command
	var op *clusterpb.PutAssignments
	count := 0
	shares := 0
	for _, c := range changes {
		size := 0
		if c.Put != nil {
			size = len(c.Put.Shares)
		}
		if op == nil || count == batchChanges || shares+size > batchPlaces {
			op = new(clusterpb.PutAssignments)
			count = 0
			shares = 0
			cmds = append(cmds, &clusterpb.Command{Op: &clusterpb.Command_PutAssignments{PutAssignments: op}})
		}
		if c.Put != nil {
			op.Put = append(op.Put, c.Put.PB())
		} else {
			op.Drop = append(op.Drop, c.Version.Ref())
		}
		count = count + 1
		shares = shares + size
	}
	return cmds
}
