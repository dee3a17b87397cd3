// Package callmodel specifies background calls, and checks what a cluster has done against that.
//
// This file is the specification. It is sequential: each [Event] happens at one instant, and leads from a state to the
// states that may follow, or to none if it breaks a rule. Between events, the cluster takes steps that a client
// cannot see. history.go searches for an order of a concurrent history that the specification allows.
package callmodel

import (
	"math/bits"
	"slices"
)

// Attempts is how many attempts the function's trigger gives a call.
const Attempts = 2

// call is all that the specification knows about a call.
type call struct {
	*Options
	status Status
	// ahead has the calls that must end before this one is leased.
	ahead set
	// holdsKey means that later calls with its idempotency key are its duplicates.
	holdsKey     bool
	duplicateOf  ID
	wasCancelled bool
	// replacedBy has the calls that have replaced it. There are several if its attempt has outlasted them.
	replacedBy set
	deadLetter bool
	// failedAfter has the dead letters that a redrive puts before this one, because they were ahead of it with one of its keys.
	failedAfter set
	failures    uint8
	// run is the handler's run in the present attempt, or in the one that has ended the call. outcome is what it has returned.
	run     Run
	outcome Outcome
	// wasDue means that a node may have leased the call at some time.
	wasDue bool
	// selectedBy has the requests that have selected the call, and must still act on it.
	selectedBy set
	// released means that the group which the call follows has been without an unfinished call. followed has its counts of that moment.
	released bool
	followed Counts
}

func (c *call) live() bool    { return c.status == Waiting || c.status == Running }
func (c *call) stopped() bool { return c.wasCancelled || c.replacedBy != 0 }
func (c *call) held() bool    { return c.live() && c.After != "" && !c.released }
func (c *call) blocked() bool { return c.Parked || c.held() || c.ahead != 0 }
func (c *call) due() bool     { return c.status == Waiting && !c.stopped() && !c.blocked() }

func (c *call) takesTurnsWith(o *call) bool {
	return shared(c.OrderKey, o.OrderKey) || shared(c.Unique, o.Unique)
}

// state is comparable, and passed by value.
type state struct {
	calls [MaxCalls + 1]call
	// Both hold if [History.Disturbed] is set.
	disturbed, instancesFail bool
}

// enqueue puts a call at the end of the queue.
func (s state) enqueue(id ID) state {
	c := &s.calls[id]
	*c = call{Options: c.Options, holdsKey: c.holdsKey, wasDue: c.wasDue, ahead: c.ahead, released: c.released, followed: c.followed, status: Waiting}
	for other, o := range s.calls {
		s.calls[other].failedAfter.remove(id)
		if ID(other) != id && o.live() && c.takesTurnsWith(&o) {
			c.ahead.add(ID(other))
		}
	}
	return s
}

// count returns the counts of a group.
func (s *state) count(group string) (n Counts) {
	for _, c := range s.calls {
		if c.status != Absent && c.Group == group {
			n[c.status]++
		}
	}
	return n
}

// liveIn returns the unfinished calls of a group.
func (s *state) liveIn(group string) (ids set) {
	for id := range s.calls {
		if c := &s.calls[id]; c.live() && c.Group == group {
			ids.add(ID(id))
		}
	}
	return ids
}

// finished reports whether all unfinished calls of a group are held for that group.
func (s *state) finished(group string) bool {
	left := s.liveIn(group)
	for id := range s.calls {
		if c := &s.calls[id]; c.held() && c.After == group {
			left.remove(ID(id))
		}
	}
	return left == 0
}

// release follows each request and each step. It releases the held calls that wait for no other, all at one instant.
func (s state) release() state {
	next := s
	for id := range s.calls {
		if c := &s.calls[id]; c.held() && s.finished(c.After) {
			n := s.count(c.After)
			next.calls[id].released = true
			next.calls[id].followed = Counts{Succeeded: n[Succeeded], Failed: n[Failed], Cancelled: n[Cancelled]}
		}
	}
	return next
}

// uniqueHolder returns the call that a submission with a unique key gets instead of its own, or 0.
func (s *state) uniqueHolder(key string) ID {
	var holders set
	for id := range s.calls {
		if o := &s.calls[id]; o.live() && shared(key, o.Unique) && !o.stopped() {
			holders.add(ID(id))
		}
	}
	for id := range s.calls { // a redrive can add a second one, which waits for the first
		if holders.has(ID(id)) && s.calls[id].ahead&holders == 0 {
			return ID(id)
		}
	}
	return 0
}

// end is the only way in which a call ends.
func (s state) end(id ID, status Status) state {
	c := &s.calls[id]
	c.status, c.deadLetter = status, status == Failed
	c.selectedBy, c.ahead, c.outcome, c.failures = 0, 0, 0, 0
	if status == Cancelled {
		c.run = 0
	}
	if !c.deadLetter && !c.wasDue { // no handler can learn them any more
		c.released, c.followed = false, Counts{}
	}
	for other := range s.calls {
		o := &s.calls[other]
		o.ahead.remove(id)
		if bothDead := c.deadLetter && o.deadLetter; bothDead && o != c && c.takesTurnsWith(o) {
			c.failedAfter |= o.failedAfter
			c.failedAfter.add(ID(other))
		}
	}
	return s
}

// endUnleased ends a stopped call at once, unless a node may have leased it. A new leader does not know that yet.
func (s state) endUnleased(id ID) state {
	if s.calls[id].status == Waiting && !s.disturbed {
		return s.end(id, Cancelled)
	}
	return s
}

// endAttempt ends a lease. An outcome of 0 uses up no attempt.
func (s state) endAttempt(id ID, outcome Outcome) state {
	c := &s.calls[id]
	if outcome == Error && !s.disturbed {
		c.failures++
	}
	switch {
	case outcome == Success && !c.wasCancelled:
		return s.end(id, Succeeded)
	case c.stopped():
		return s.end(id, Cancelled)
	case outcome == FinalError || c.failures == Attempts:
		return s.end(id, Failed)
	}
	c.status, c.run, c.outcome = Waiting, 0, 0
	return s
}

// steps returns what the cluster may do to a call by itself.
func (s state) steps(id ID) (next []state) {
	c := &s.calls[id]
	switch {
	case c.due():
		c.status = Running
		return []state{s}
	case c.status == Waiting && c.stopped():
		return []state{s.end(id, Cancelled)}
	case c.status != Running:
		return nil
	case c.outcome != 0:
		next = append(next, s.endAttempt(id, c.outcome))
	case c.run != 0: // the handler is killed, which [Return] refutes
		c.run = 0
		next = append(next, s.endAttempt(id, Error))
	default: // the node gives back a call that it has leased ahead
		returned := s
		returned.calls[id].status = Waiting
		next = append(next, returned)
	}
	// An attempt can be lost with its node, or fail with its instance. No handler reports that, so any error may be the last.
	if s.disturbed {
		if c.outcome == Error {
			next = append(next, s.endAttempt(id, FinalError))
		}
		c.run, c.outcome = 0, 0
		next = append(next, s.endAttempt(id, 0))
	}
	if s.instancesFail {
		next = append(next, s.endAttempt(id, FinalError))
	}
	return next
}

func (e Submit) apply(s state, answered bool) (next []state) {
	c := &s.calls[e.Call]
	if c.status != Absent { // a repeated request makes no second call, and names its call or the one that has taken over the key
		o := s.calls[min(e.Got, MaxCalls)]
		tookOver := o.holdsKey && e.Dedup != "" && o.Dedup == e.Dedup
		return only(s, !answered || e.Got == e.Call || e.Duplicate && tookOver)
	}
	if answered && e.Got == c.duplicateOf { // and it may get its earlier answer
		next = append(next, s)
	}
	sameKey := func(o *call) bool { return o.status != Absent && e.Dedup != "" && o.Dedup == e.Dedup }
	for id := range s.calls {
		if o := &s.calls[id]; sameKey(o) && o.holdsKey && !e.Replace {
			c.duplicateOf = ID(id)
			return append(next, only(s, !answered || e.Got == ID(id) && e.Duplicate)...)
		}
	}
	if holder := s.uniqueHolder(e.Unique); holder != 0 {
		c.duplicateOf = holder
		return append(next, only(s, !answered || e.Got == holder && e.Duplicate)...)
	}
	for id := range s.calls {
		o := &s.calls[id]
		if !sameKey(o) || !e.Replace {
			continue
		}
		o.holdsKey, o.deadLetter = false, false
		if gaveUpKey := o.wasCancelled && o.replacedBy == 0; o.live() && !gaveUpKey {
			o.replacedBy.add(e.Call)
			c.ahead.add(ID(id))
			if o.Replace { // the leader may have to look whether any other call is leased
				s = s.endUnleased(ID(id))
			}
		}
	}
	c.Options, c.holdsKey = e.Options, true
	return append(next, only(s.enqueue(e.Call), !answered || e.Got == e.Call && !e.Duplicate)...)
}

func (s state) cancel(id ID) state {
	s.calls[id].wasCancelled, s.calls[id].holdsKey = true, false
	return s.endUnleased(id)
}

func (e Cancel) apply(s state, answered bool) []state {
	if !s.calls[e.Call].live() {
		return only(s, !e.Got)
	}
	return only(s.cancel(e.Call), !answered || e.Got)
}

func (e Selection) matches(id ID, c *call) bool {
	inState := e.Redrive && c.deadLetter || !e.Redrive && c.live()
	return inState && e.concerns(id, c.Options)
}

func (e Selection) apply(s state, _ bool) []state {
	for id := range s.calls {
		if c := &s.calls[id]; e.matches(ID(id), c) {
			c.selectedBy.add(e.Request)
		}
	}
	return []state{s}
}

// byFailure returns all IDs, each after those of its failedAfter.
func (s *state) byFailure() (ids []int) {
	for id := range s.calls {
		ids = append(ids, id)
	}
	earlier := func(id int) int { return bits.OnesCount32(uint32(s.calls[id].failedAfter)) }
	slices.SortStableFunc(ids, func(a, b int) int { return earlier(a) - earlier(b) })
	return ids
}

// apply acts on all calls at one instant, so none of them starts in between. It may leave out those that have come to
// match since the selection, and need not count those that are being cancelled already.
func (e Affect) apply(s state, answered bool) []state {
	type choice struct {
		state
		count int
	}
	choices := []choice{{s, 0}}
	for _, id := range s.byFailure() {
		c := s.calls[id]
		if !e.matches(ID(id), &c) {
			continue
		}
		var more []choice
		for _, before := range choices {
			before.calls[id].selectedBy.remove(e.Request)
			if !c.selectedBy.has(e.Request) || c.wasCancelled {
				more = append(more, before)
			}
			if e.Redrive {
				more = append(more, choice{before.enqueue(ID(id)), before.count + 1})
			} else {
				more = append(more, choice{before.cancel(ID(id)), before.count + 1})
			}
		}
		choices = more
	}
	var next []state
	for _, c := range choices {
		next = append(next, only(c.state, !answered || c.count == e.Got)...)
	}
	return next
}

func (e Read) apply(s state, _ bool) []state {
	c := s.calls[e.Call]
	unreported := s.disturbed && c.status == Running && e.Status == Waiting       // the new leader has yet to learn of the lease
	onlyReplaced := c.replacedBy != 0 && !c.wasCancelled && c.status != Succeeded // otherwise that has not decided its end
	replaced := c.replacedBy.has(e.ReplacedBy) || e.ReplacedBy == 0 && !onlyReplaced
	result := c.live() || e.Result == c.run
	return only(s, (e.Status == c.status || unreported) && e.Cancelling == (c.wasCancelled && c.live()) && replaced && result)
}

func (e Count) apply(s state, _ bool) []state {
	want := s.count(e.Group)
	if unreported := want[Running] - e.Got[Running]; s.disturbed && unreported > 0 {
		want[Running] -= unreported
		want[Waiting] += unreported
	}
	return only(s, e.Got == want)
}

// apply needs a lease, which may be older than a cancellation. Only a node that was frozen or killed may have lost it.
func (e Begin) apply(s state, _ bool) []state {
	c := &s.calls[e.Call]
	if e.Followed != c.followed {
		return nil
	}
	next := only(s, e.Faulty && s.disturbed && c.wasDue)
	leased := c.status == Running && c.run == 0
	c.run = e.Run
	return append(next, only(s, leased)...)
}

// apply needs the run's lease too. So a call holds its keys until its handler has stopped.
func (e Return) apply(s state, _ bool) []state {
	c := &s.calls[e.Call]
	if c.status != Running || c.run != e.Run {
		return only(s, e.Faulty && s.disturbed)
	}
	c.outcome = e.Outcome
	return []state{s}
}

func only(s state, allowed bool) []state {
	if !allowed {
		return nil
	}
	return []state{s}
}
