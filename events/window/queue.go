package window

import (
	"maps"
	"math"
	"time"
)

// A group is busy if fewCalls of its calls run at once, or have failed among the queue's latest recentCalls.
const fewCalls, recentCalls = 8, 64

// Group describes the group of a call. The calls without a group form one too.
type Group struct {
	ID uint64
	// Name is for explanations. Only Begin needs it.
	Name string
	// Running counts its calls, as Load.Running counts those of the queue.
	Running int
}

// Queue has a window for all calls of a queue. Within it, each busy group that is not alone has a window of its own, because
// its calls may have a bottleneck that the others lack. The zero value has seen no calls. It is not safe for concurrent use.
type Queue struct {
	all    Window
	groups map[uint64]*groupWindow
	// neighbors is shared by the groups' windows, which may use one pool. sweptAt is when the idle ones were last dropped.
	neighbors *Neighbors
	sweptAt   time.Time
	// latest is the group whose call has begun last. After sharedFor further calls of it, it counts as alone.
	latest    Group
	sharedFor int
	// Of the latest calls, ended is the number, failed counts those that have failed, and failures divides them by group.
	ended, failed int
	failures      map[uint64]int
}

type groupWindow struct {
	Window
	name string
}

// QueueTicket identifies a call between the Begin and the End of a Queue. The zero value is for a call that began elsewhere.
type QueueTicket struct {
	all, own Ticket
	group    *groupWindow
}

// Limit is like [Window.Limit], for all calls together.
func (q *Queue) Limit(now time.Time, l Load) int { return q.all.Limit(now, l) }

// Recheck is like [Window.Recheck], for all calls together.
func (q *Queue) Recheck(now time.Time, l Load) time.Duration { return q.all.Recheck(now, l) }

// Hanging is like [Window.Hanging], for all calls together.
func (q *Queue) Hanging(now time.Time, l Load) time.Duration { return q.all.Hanging(now, l) }

// LimitsGroups reports whether any group has a window.
func (q *Queue) LimitsGroups() bool { return len(q.groups) > 0 }

// GroupLimit returns how many of a group's calls may run now, and when to ask again if that holds some back.
// l is the queue's load.
func (q *Queue) GroupLimit(now time.Time, l Load, g Group) (limit int, recheck time.Duration) {
	w := q.groups[g.ID]
	if w == nil {
		return math.MaxInt, 0
	}
	return w.Limit(now, q.loadOf(g, l)), w.Recheck(now, l)
}

func (q *Queue) loadOf(g Group, l Load) Load {
	l.Running = g.Running
	l.Neighbors = q.neighbors
	return l
}

// Begin records that a call begins. l and g do not count it yet.
func (q *Queue) Begin(now time.Time, l Load, g Group) QueueTicket {
	q.sharedFor = max(q.sharedFor-1, 0)
	if g.ID != q.latest.ID && !q.all.started.IsZero() {
		q.sharedFor = recentCalls
	}
	q.latest = g
	t := QueueTicket{all: q.all.Begin(now, l), group: q.groups[g.ID]}
	alone := q.sharedFor == 0 && g.Running >= l.Running
	busy := g.Running >= fewCalls || q.failures[g.ID] >= fewCalls
	if t.group == nil && busy && !alone {
		t.group = q.addWindow(now, g)
	}
	if t.group != nil {
		t.own = t.group.Begin(now, q.loadOf(g, l))
	}
	return t
}

// addWindow gives a group a window, which begins with the calls that the group has running.
func (q *Queue) addWindow(now time.Time, g Group) *groupWindow {
	if q.groups == nil {
		q.groups = map[uint64]*groupWindow{}
		q.neighbors = new(Neighbors)
	}
	if now.Sub(q.sweptAt) > forgetAfter {
		q.sweptAt = now
		maps.DeleteFunc(q.groups, func(_ uint64, w *groupWindow) bool { return w.open == 0 && now.Sub(w.progress) > forgetAfter })
	}
	w := &groupWindow{Window{limit: float64(g.Running), started: q.all.started, progress: now}, g.Name}
	q.groups[g.ID] = w
	return w
}

// End records that a call has ended. l and g still count it.
func (q *Queue) End(now time.Time, l Load, g Group, t QueueTicket, c Call) {
	w := q.groups[g.ID]
	if w != nil {
		if w != t.group { // it began before the window did
			t.own = Ticket{}
		}
		w.End(now, q.loadOf(g, l), t.own, c)
		if healthy := c.Outcome == Succeeded && !w.search.bottleneck; healthy && g.Running <= 1 {
			delete(q.groups, g.ID)
		}
	}
	if c.Outcome == Failed {
		if q.failures == nil {
			q.failures = map[uint64]int{}
		}
		q.failures[g.ID]++
		q.failed++
		// If most failures are one group's, they say nothing about what all groups share.
		if w != nil && 2*q.failures[g.ID] > q.failed {
			c.Outcome = Returned
		}
	}
	q.all.End(now, l, t.all, c)
	if q.ended++; q.ended == recentCalls {
		q.ended, q.failed = 0, 0
		clear(q.failures)
	}
}
