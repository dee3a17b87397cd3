package callmodel

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
)

// Unanswered is the End of a request whose outcome is unknown. It may take effect at any later time, or never.
const Unanswered = math.MaxInt64

// maxMoves ends a search, which can take exponential time. Nearly all histories need less than a hundredth of it.
const maxMoves = 1_000_000

// ErrUndecided means that the search has ended without finding an order, and without ruling all of them out.
var ErrUndecided = errors.New("the search has given up at")

// Record places events between two readings of a counter that the whole test shares.
type Record struct {
	Start, End int64
	// Events happen in their order, but other records' events may come between them.
	Events []Event
	// Note is only printed.
	Note string
}

// History is all that has happened to some calls, which share no group and no key with any others.
type History struct {
	Records []Record
	// Disturbed means that a node was frozen or killed meanwhile, or that the leader has changed.
	Disturbed bool
}

// Check returns an error unless the specification allows the events in some order that agrees with the counter. The
// error lists the history, and marks the first record that no such order can explain, and the returns of the runs around it.
func (h History) Check() error {
	records := slices.SortedStableFunc(slices.Values(h.Records), func(a, b Record) int { return cmp.Compare(a.Start, b.Start) })
	for i, r := range records {
		if _, selects := r.Events[0].(Selection); selects && r.End == Unanswered {
			records[i].Events = r.Events[1:] // an interrupted request may leave out any call
		}
	}
	// Most histories need no attempt to fail with its instance. The search is much quicker without that step.
	starts := []state{{}}
	if h.Disturbed {
		starts = []state{{}, {disturbed: true}, {disturbed: true, instancesFail: true}}
	}
	var s search
	for _, start := range starts {
		s = newSearch(records, start.disturbed)
		if s.from(position{start, string(make([]byte, len(records)))}) {
			return nil
		}
	}
	var story strings.Builder
	for i, r := range records {
		mark := "  "
		if _, returns := r.Events[0].(Return); i == s.stuck || returns && outlasts(records, r, s.stuckEnd) {
			mark = "=>"
		}
		fmt.Fprintf(&story, "\n%s %s", mark, r)
	}
	verdict := errors.New("the model cannot explain")
	if len(s.seen) >= maxMoves {
		verdict = ErrUndecided
	}
	return fmt.Errorf("%w %s\nin this history (disturbed: %v):%s", verdict, records[s.stuck], h.Disturbed, &story)
}

// outlasts reports whether the run that returns in r was in progress at a time.
func outlasts(records []Record, r Record, at int64) bool {
	begins := func(other Record) bool { return other.End < at && other.Events[0] == r.Events[0].(Return).Begin }
	return r.Start > at && slices.ContainsFunc(records, begins)
}

// String returns the record as one line.
func (r Record) String() string {
	text := fmt.Sprintf("%d-%d", r.Start, r.End)
	if r.End == Unanswered {
		text = fmt.Sprint(r.Start, "-unanswered")
	}
	for _, e := range r.Events {
		text += " " + strings.TrimPrefix(fmt.Sprintf("%T%+[1]v", e), "callmodel.")
		if submit, ok := e.(Submit); ok {
			text = strings.Replace(text, fmt.Sprintf("%p", submit.Options), fmt.Sprintf("%+v", *submit.Options), 1)
		}
	}
	return text + " " + r.Note
}

// position is a state, and a byte for each record that counts the events which have led to it.
type position struct {
	state state
	done  string
}

// move is the attempt to go on from a position with a record's next event.
type move struct {
	position
	record int
}

// search is a depth-first search for a linearization. Porcupine has no steps between events, and would
// need the set of all states that they can reach.
type search struct {
	records []Record
	seen    map[move]bool
	// beganFaulty has the only calls for which it matters whether they were due. States that differ in no more than that of another are one.
	beganFaulty set
	// returns has the runs that must keep their leases until they return.
	returns map[Run]bool
	// stuck is the record with the latest end that a position had to explain next.
	stuck    int
	stuckEnd int64
}

func newSearch(records []Record, disturbed bool) search {
	s := search{records: records, seen: map[move]bool{}, returns: map[Run]bool{}}
	for _, r := range records {
		switch e := r.Events[0].(type) {
		case Begin:
			if e.Faulty && disturbed {
				s.beganFaulty.add(e.Call)
			}
		case Return:
			s.returns[e.Run] = !e.Faulty || !disturbed
		}
	}
	return s
}

// from reports whether all answered records can be explained from a position.
func (s *search) from(p position) bool {
	var open []int
	deadline := int64(Unanswered) // an event that starts after the end of an open record cannot come next
	for i, r := range s.records {
		if int(p.done[i]) < len(r.Events) && r.Start < deadline {
			open = append(open, i)
			deadline = min(deadline, r.End)
		}
	}
	if deadline == Unanswered {
		return true
	}
	slices.SortStableFunc(open, func(a, b int) int { return cmp.Compare(s.records[a].End, s.records[b].End) })
	if deadline > s.stuckEnd {
		s.stuck, s.stuckEnd = open[0], deadline
	}
	for _, i := range open { // an observation that holds now changes nothing, so no order gains by putting it off
		if event := s.records[i].Events[p.done[i]]; observes(event) && len(event.apply(p.state, true)) > 0 {
			done := []byte(p.done)
			done[i]++
			return s.from(position{p.state, string(done)})
		}
	}
	return slices.ContainsFunc(open, func(i int) bool { return s.try(move{p, i}) })
}

func observes(e Event) bool {
	switch e.(type) {
	case Read, Count:
		return true
	}
	return false
}

// try makes a move after any number of the cluster's own steps. It leaves out the steps
// of calls that cannot affect the event, because those may as well follow it.
func (s *search) try(m move) bool {
	for id := range m.state.calls {
		c := &m.state.calls[id]
		c.wasDue = c.wasDue || s.beganFaulty.has(ID(id)) && c.due()
	}
	if s.seen[m] || len(s.seen) >= maxMoves {
		return false
	}
	s.seen[m] = true

	r, done := s.records[m.record], []byte(m.done)
	event := r.Events[done[m.record]]
	done[m.record]++
	optional := r.End == Unanswered && int(done[m.record]) == len(r.Events)
	for _, next := range event.apply(m.state, r.End != Unanswered) {
		if submit, _ := event.(Submit); !submit.More {
			next = next.release()
		}
		if pointless := optional && next == m.state; !pointless && s.from(position{next, string(done)}) {
			return true
		}
	}
	concerned := m.state.concerned(event)
	for id := range m.state.calls {
		c := &m.state.calls[id]
		if mustReturn := c.outcome == 0 && s.returns[c.run]; mustReturn || !concerned.has(ID(id)) {
			continue
		}
		for _, next := range m.state.steps(ID(id)) {
			if s.try(move{position{next.release(), m.done}, m.record}) {
				return true
			}
		}
	}
	return false
}

// concerned returns the live calls that an event concerns, and those for which they wait. Any event may
// come before or after a release, so each concerns the held calls, and the groups that they follow.
func (s state) concerned(e Event) (ids set) {
	for id := range s.calls {
		if c := &s.calls[id]; c.held() {
			ids.add(ID(id))
			ids |= s.liveIn(c.After)
		}
	}
	for range s.calls { // as often as a chain of calls can be long
		for id := range s.calls {
			if c := &s.calls[id]; c.live() && (ids.has(ID(id)) || e.concerns(ID(id), c.Options)) {
				ids.add(ID(id))
				ids |= c.ahead
			}
		}
	}
	return ids
}
