package executor

import (
	"cmp"
	"slices"
	"time"
)

// instanceSet holds a pool's instances, and chooses one for each call. It is guarded by pool.mu.
type instanceSet struct {
	all  map[*instance]struct{} // every instance that is not dead
	open []*instance            // those with a free slot, most recently full last

	ready, starting int
	// inFlight counts their calls, and longLived the WebSockets and event streams among those.
	inFlight, longLived int
}

// count returns the number of instances that take calls, or soon will.
func (s *instanceSet) count() int { return s.ready + s.starting }

// add includes an instance that is starting.
func (s *instanceSet) add(in *instance) {
	s.starting++
	s.all[in] = struct{}{}
}

// attach puts a started instance into service.
func (s *instanceSet) attach(in *instance) {
	for other := range s.all {
		if other.state == StateReady && in.sharing != nil && other.sharing != nil {
			in.sharing.window.Follow(&other.sharing.window)
			break
		}
	}
	in.state = StateReady
	s.ready++
	s.update(in)
}

// detach takes an instance out of service without affecting its running calls.
func (s *instanceSet) detach(in *instance) {
	if in.state == StateReady {
		in.state = StateDraining
		s.ready--
		s.update(in)
	}
}

// choose returns the healthy instance with the fewest calls, among the first spread that have room for
// the call. It returns nil if no instance has room. call is a call's mean duration.
func (s *instanceSet) choose(spread int, d demand, call time.Duration) *instance {
	withFewerCalls := func(a, b *instance) *instance {
		if a == nil {
			return b
		}
		if now := time.Now(); b.tally.Ahead(now, call) < a.tally.Ahead(now, call) {
			return b
		}
		return a
	}
	var healthy, unhealthy *instance
	for _, in := range slices.Backward(s.open) {
		if !in.fitsLocked(d) || !in.hasMemoryLocked() {
			continue
		}
		if in.unhealthy {
			unhealthy = withFewerCalls(unhealthy, in)
			continue
		}
		healthy = withFewerCalls(healthy, in)
		spread--
		if in.busy == 0 || spread <= 0 {
			break
		}
	}
	return cmp.Or(healthy, unhealthy) // if a database is down, all are unhealthy, but some pages still work
}

// besideBacklog returns a shared instance that would have room for a client's call without its backlog, or nil.
func (s *instanceSet) besideBacklog(d demand, concurrency int) *instance {
	for in := range s.all {
		if in.state != StateReady || in.sharing == nil || in.busy >= concurrency {
			continue
		}
		if in.busy-in.backlog.running < in.sharing.window.Limit() && in.fitsLocked(d) && in.hasMemoryLocked() {
			return in
		}
	}
	return nil
}

// idlest returns the idle instance whose latest call is the oldest, or nil. One that was prewarmed and has had none comes first.
func (s *instanceSet) idlest() *instance {
	var idlest *instance
	for in := range s.all {
		if in.idleLocked() && (idlest == nil || in.lastCallLocked().Before(idlest.lastCallLocked())) {
			idlest = in
		}
	}
	return idlest
}

// unhealthy returns an instance in service that fails its health check, or nil.
func (s *instanceSet) unhealthy() *instance {
	for in := range s.all {
		if in.unhealthy && in.state == StateReady {
			return in
		}
	}
	return nil
}

// ramping counts the instances that would take the call once their window has grown.
func (s *instanceSet) ramping(d demand) (n int) {
	for in := range s.all {
		grows := in.state == StateReady && in.sharing != nil && in.sharing.window.Ramping()
		if grows && in.fitsLocked(d) {
			n++
		}
	}
	return n
}

// active returns the instances that have calls, or whose window is closed.
func (s *instanceSet) active() (list []*instance) {
	for in := range s.all {
		if in.busy > 0 || in.state == StateReady && !in.open {
			list = append(list, in)
		}
	}
	return list
}

// update keeps s.open true after a change to the instance's calls, window or state.
func (s *instanceSet) update(in *instance) {
	limit := 1
	if in.sharing != nil {
		limit = in.sharing.window.Limit()
	}
	switch open, last := in.state == StateReady && in.busy < limit, len(s.open)-1; {
	case open == in.open:
		return
	case open:
		s.open = append(s.open, in)
	case s.open[last] == in:
		s.open = slices.Delete(s.open, last, last+1)
	default:
		s.open = slices.DeleteFunc(s.open, func(other *instance) bool { return other == in })
	}
	in.open = !in.open
}
