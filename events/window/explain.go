package window

import "time"

// Cause says why a window's limit has last changed.
type Cause int

const (
	// Starting means that the window has not measured its present calls yet.
	Starting Cause = iota
	// NoSlower means that more calls at once were as good as fewer.
	NoSlower
	// Slower means that calls took longer when more ran.
	Slower
	// Failures means that calls have failed.
	Failures
	// Timeouts means that calls have timed out.
	Timeouts
	// Probing means that the window has shrunk to measure its base anew.
	Probing
)

// Explanation tells people why a window has its limit.
type Explanation struct {
	Cause Cause
	// Group names the group whose calls are the cause. It is "" if they have none, or belong to several.
	Group string
	// Base is how long a call takes without a crowd, and Latest how long the latest ones took. Both are 0 while unknown.
	Base, Latest time.Duration
}

func (w *Window) explain() Explanation {
	e := Explanation{Cause: w.cause, Base: w.search.base.duration(), Latest: w.usual()}
	wouldGrow := e.Cause == Starting || e.Cause == NoSlower
	switch {
	case w.hang.seen:
		e.Cause = Timeouts
	case wouldGrow && len(w.cooldowns) > 0:
		e.Cause = Failures
	case w.prober.running != nil:
		e.Cause = Probing
	}
	return e
}

// Explain describes the window for all calls.
func (q *Queue) Explain() Explanation {
	e := q.all.explain()
	if q.sharedFor == 0 {
		e.Group = q.latest.Name
		return e
	}
	if e.Cause != Slower && e.Cause != Failures && e.Cause != Timeouts {
		return e
	}
	var alike []string
	for _, w := range q.groups {
		if w.explain().Cause == e.Cause {
			alike = append(alike, w.name)
		}
	}
	if len(alike) == 1 {
		e.Group = alike[0]
	}
	return e
}

// ExplainGroup describes a group's own window, if it has one.
func (q *Queue) ExplainGroup(id uint64) (e Explanation) {
	if w := q.groups[id]; w != nil {
		e = w.explain()
		e.Group = w.name
	}
	return e
}
