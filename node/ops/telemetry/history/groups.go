package history

import (
	"encoding/gob"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/invoke"
)

const (
	// A new group displaces the least recent one of its function, its app or the node.
	maxFunctionGroups, maxAppGroups, maxGroups = 20, 200, 500
	// maxText limits a stored error, and maxShape the part that selects its group.
	maxText, maxShape = 1000, 200
)

// Group holds a version's calls that failed alike, or its slow calls.
type Group struct {
	// Shape is the error without its numbers and IDs. It is empty for slow calls.
	Shape  string
	Latest wire.Record
	// Counts has the calls of each minute, in order.
	Counts []Count
}

// Count is the number of calls in the minute that starts at Unix time 60 × Minute.
type Count struct{ Minute, Calls uint32 }

type groupKey struct {
	state.VersionKey
	task, shape string
}

func (g *Group) key() groupKey {
	r := &g.Latest
	return groupKey{state.VersionKey{App: state.AppName(r.App), Function: state.FunctionName(r.Function), Number: state.VersionNumber(r.Version)}, r.Task, g.Shape}
}

// since returns a copy with the counts from a time on.
func (g Group) since(t time.Time) Group {
	g.Counts = slices.DeleteFunc(slices.Clone(g.Counts), func(c Count) bool { return int64(c.Minute) < t.Unix()/60 })
	return g
}

type groups struct {
	mu      sync.Mutex
	all     map[groupKey]*Group
	changed bool
}

// shapeOf replaces each word that has a digit, so that errors about different orders,
// addresses or durations fall into one group.
func shapeOf(text string) string {
	words := strings.Fields(text[:min(len(text), maxText)])
	for i, word := range words {
		if strings.ContainsFunc(word, unicode.IsDigit) {
			words[i] = events.MaskNumbers(word)
		}
	}
	shape := "!" + strings.Join(words, " ")
	return clip(shape[:min(len(shape), maxShape)])
}

func clip(text string) string {
	return strings.Clone(strings.ToValidUTF8(text[:min(len(text), maxText)], ""))
}

// Observe implements [invoke.Config.Notable].
func (h *History) Observe(r wire.Record, failed bool) {
	if failed && r.Queue != "" {
		h.failed.add(&r)
	}
	g := &Group{Latest: r, Counts: []Count{{uint32(r.Start.Add(time.Duration(r.Took)).Unix() / 60), 1}}}
	if r.Outcome == invoke.OutcomeStatus {
		g.Shape = "!" + strconv.Itoa(r.Status) // visitors choose the paths
	} else if failed {
		g.Shape = shapeOf(r.Error)
	}
	g.Latest.Error = clip(r.Error)
	g.Latest.Attempts = slices.Clone(r.Attempts)
	for i, a := range r.Attempts {
		g.Latest.Attempts[i].Error = clip(a.Error)
	}
	h.groups.add(g)
}

// add takes ownership of g, and merges it with the group of its key.
func (gs *groups) add(g *Group) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	key := g.key()
	gs.changed = true
	if gs.all[key] == nil {
		gs.makeRoomLocked(key.FunctionKey())
		gs.all[key] = g
		return
	}
	old := gs.all[key]
	if !g.Latest.Start.Before(old.Latest.Start) {
		old.Latest = g.Latest
	}
	for _, c := range g.Counts {
		at, found := slices.BinarySearchFunc(old.Counts, c, func(a, b Count) int { return int(a.Minute) - int(b.Minute) })
		if found {
			old.Counts[at].Calls += c.Calls
		} else {
			old.Counts = slices.Insert(old.Counts, at, c)
		}
	}
}

func (gs *groups) makeRoomLocked(f state.FunctionKey) {
	var counts [3]int
	var oldest [3]*Group
	for key, g := range gs.all {
		for i, within := range [...]bool{key.FunctionKey() == f, key.App == f.App, true} {
			if within {
				counts[i]++
				if oldest[i] == nil || g.Latest.Start.Before(oldest[i].Latest.Start) {
					oldest[i] = g
				}
			}
		}
	}
	for i, limit := range [...]int{maxFunctionGroups, maxAppGroups, maxGroups} {
		if counts[i] >= limit {
			delete(gs.all, oldest[i].key())
			return
		}
	}
}

// prune drops old calls and those of deleted functions, and returns the rest.
func (gs *groups) prune(now time.Time, created func(state.FunctionKey) time.Time) (rest []Group, changed bool) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	before := len(gs.all)
	maps.DeleteFunc(gs.all, func(key groupKey, g *Group) bool {
		*g = g.since(now.Add(-Retention))
		if len(g.Counts) == 0 || created(key.FunctionKey()).IsZero() {
			return true
		}
		rest = append(rest, g.since(time.Time{}))
		return false
	})
	changed = gs.changed || len(gs.all) != before
	gs.changed = false
	return rest, changed
}

func (gs *groups) load(from *gob.Decoder) error {
	var saved []*Group
	if err := from.Decode(&saved); err != nil {
		return err
	}
	for _, g := range saved {
		gs.add(g)
	}
	return nil
}

// Find returns a kept call of an app, or of any if app is empty.
func (h *History) Find(app, requestID string) (wire.Record, bool) {
	h.groups.mu.Lock()
	defer h.groups.mu.Unlock()
	for _, g := range h.groups.all {
		if g.Latest.RequestID == requestID && (app == "" || app == g.Latest.App) {
			return g.Latest, true
		}
	}
	return wire.Record{}, false
}
