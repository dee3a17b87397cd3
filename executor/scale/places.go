package scale

import (
	"container/list"
	"time"

	"github.com/covey-dev/covey/internal/prefetch"
)

// noStartFor is how long a pool offers only free slots after an event has waited in vain for an instance to start.
const noStartFor = time.Minute

// Place is an event's claim on a pool. It waits in line until the pool grants it, and counts as a running
// event from then on. It ends when its call arrives, or with [Pool.Release].
type Place struct {
	// Owner is for the driver.
	Owner any

	granted bool
	inLine  *list.Element // nil unless it waits
}

// places is a pool's state for the events that have not arrived yet.
type places struct {
	line     list.List // of *Place
	granted  int
	turnover prefetch.Turnover
	// noStartUntil is when further events may wait for a new instance again.
	noStartUntil time.Time
}

// Offer returns the places that the pool has for further events. Asking shows that events are waiting
// in their broker, so the offer grows while it leaves CPUs idle.
func (p *Pool) Offer(now time.Time) prefetch.Offer {
	return p.places.turnover.Offer(now, p.freePlaces(now), p.places.line.Len())
}

// Reserve asks for a place, and reports whether it is granted at once. Otherwise [Pool.Next] returns it when its turn comes.
func (p *Pool) Reserve(now time.Time, place *Place) bool {
	if p.Offer(now).Now == 0 {
		place.inLine = p.places.line.PushBack(place)
		return false
	}
	p.grant(now, place)
	return true
}

// Lend grants a place that waits in line, although none is free. It reports whether the place was waiting.
func (p *Pool) Lend(now time.Time, place *Place) bool {
	if place.inLine == nil {
		return false
	}
	p.Release(place)
	p.grant(now, place)
	return true
}

// Release ends a place, and reports whether it was granted. It does nothing to a place that has ended.
func (p *Pool) Release(place *Place) (granted bool) {
	if place.inLine != nil {
		p.places.line.Remove(place.inLine)
	}
	granted = place.granted
	if granted {
		p.places.granted--
	}
	place.granted = false
	place.inLine = nil
	return granted
}

// takePlace reports whether an event may enter. One that another node has forwarded brings no place, and needs a free one.
func (p *Pool) takePlace(now time.Time, c *Call) bool {
	if c.Place != nil && p.Release(c.Place) {
		return true
	}
	if p.Offer(now).Now == 0 {
		return false
	}
	p.events.policy.Admit(now)
	return true
}

// nextPlace grants the first place in line, if one is free.
func (p *Pool) nextPlace(now time.Time) *Place {
	line := &p.places.line
	if line.Len() == 0 || p.freePlaces(now) == 0 {
		return nil
	}
	place := line.Remove(line.Front()).(*Place)
	place.inLine = nil
	p.grant(now, place)
	return place
}

func (p *Pool) grant(now time.Time, place *Place) {
	place.granted = true
	p.places.granted++
	p.events.policy.Admit(now)
}

// freePlaces returns how many further events fit into the CPUs, the instances and the function's limit.
func (p *Pool) freePlaces(now time.Time) int {
	free := p.events.policy.Room(now, p.node())
	if p.Allowance != nil {
		free = min(free, p.Allowance()-p.places.granted)
	}
	slots := -p.queue.len() - p.places.granted
	if now.After(p.places.noStartUntil) || p.instances.ready == 0 {
		// Enough events may wait to make instances start, and so few that a crash costs little.
		slots += max(p.instances.running/2, int(p.cpu.Share))
	}
	for _, in := range p.instances.open {
		if p.queue.len() > 0 || slots >= free {
			break
		}
		slots += in.window.Limit() - in.busy
	}
	return max(min(free, slots), 0)
}

// returnEvents refuses the events that have waited for a period with no start under way. Another node may have an instance.
func (p *Pool) returnEvents(now time.Time) {
	if p.queue.events == 0 || p.instances.starting > 0 {
		return
	}
	stuck := func(c *Call) bool { return c.Class == Event && p.waited(now, c) > period }
	if p.refuseIf(ErrBacklogged, stuck) > 0 && p.declined {
		p.places.noStartUntil = now.Add(noStartFor)
	}
}
