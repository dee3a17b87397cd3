package scale

import (
	"cmp"
	"container/list"
	"time"
)

// Class says who waits for a call, and so gives its priority.
type Class uint8

// The classes. Clients go first. The other two make up a backlog.
const (
	// Client is a call that a client waits for, directly or through other calls.
	Client Class = iota
	// Event comes from a broker, in which it can also wait.
	Event
	// Nested is a call that an event has led to.
	Nested
)

// Call is a request for a slot.
type Call struct {
	// Owner is for the driver.
	Owner any
	Class Class
	// Payload is the size of its body, in bytes.
	Payload int64
	// Place is the place that the pool has granted to an event, if any.
	Place *Place
	// Pinned, if set and in service, gets the call even if it is full.
	Pinned *Instance
	// Patient keeps the call queued if there is no memory for an instance. Otherwise it should try another node.
	Patient bool

	since time.Time
	place *list.Element // nil unless it waits
}

// Slot is a running call's place in an instance. The driver must pass it to [Pool.Finish] once.
type Slot struct {
	Instance *Instance
	// Cold is true if the instance became ready while the call waited, and First if this is also its first call.
	Cold, First bool
	// Handler is how long the call has run by the instance's own clock. The driver sets it, if it is known.
	Handler time.Duration

	class     Class
	longLived bool
	payload   int64
	crowd     crowd
}

// waitQueue holds clients' calls and those of backlogs, each in the order of their arrival.
type waitQueue struct {
	clients, backlog list.List     // of *Call
	fresh            *list.Element // the first of clients that has not been passed over, or nil
	// events and patient count the calls that are so.
	events, patient int
	bytes           int64 // sum of the payloads
}

func (q *waitQueue) len() int { return q.clients.Len() + q.backlog.Len() }

// ahead returns how many calls come before a further one.
func (q *waitQueue) ahead(class Class) int {
	if class == Client {
		return q.clients.Len()
	}
	return q.len()
}

// first, next and last return the oldest call of the highest class, the one to serve, and the one to refuse
// if there are too many. The queue must not be empty.
func (q *waitQueue) first() *Call { return callAt(cmp.Or(q.clients.Front(), q.backlog.Front())) }
func (q *waitQueue) next() *Call  { return callAt(cmp.Or(q.fresh, q.first().place)) }
func (q *waitQueue) last() *Call  { return callAt(cmp.Or(q.backlog.Back(), q.clients.Back())) }

func callAt(place *list.Element) *Call { return place.Value.(*Call) }

// all yields the calls. The loop may remove the one that it has.
func (q *waitQueue) all(yield func(*Call) bool) {
	for _, place := range [...]*list.Element{q.clients.Front(), q.backlog.Front()} {
		for place != nil {
			c := callAt(place)
			place = place.Next()
			if !yield(c) {
				return
			}
		}
	}
}

// passOver lets newer calls go before those that are late already, or restores their order.
func (q *waitQueue) passOver(now time.Time, newestFirst bool) {
	oldest := q.clients.Front()
	if oldest == nil || !newestFirst || now.Sub(callAt(oldest).since) < late {
		q.fresh = oldest
		return
	}
	for q.fresh != nil && now.Sub(callAt(q.fresh).since) >= late-Target {
		q.fresh = q.fresh.Next()
	}
}

// push adds c behind the calls of its kind.
func (q *waitQueue) push(c *Call) {
	c.place = q.listOf(c).PushBack(c)
	if c.Class == Client {
		q.fresh = cmp.Or(q.fresh, c.place)
	}
	q.count(c, 1)
}

// remove takes c out, and reports whether it was queued.
func (q *waitQueue) remove(c *Call) bool {
	if c.place == nil {
		return false
	}
	if q.fresh == c.place {
		q.fresh = c.place.Next()
	}
	q.listOf(c).Remove(c.place)
	c.place = nil
	q.count(c, -1)
	return true
}

func (q *waitQueue) listOf(c *Call) *list.List {
	if c.Class == Client {
		return &q.clients
	}
	return &q.backlog
}

func (q *waitQueue) count(c *Call, n int) {
	q.bytes += int64(n) * c.Payload
	if c.Class == Event {
		q.events += n
	}
	if c.Patient {
		q.patient += n
	}
}

// makePatient makes every call wait for memory.
func (q *waitQueue) makePatient() {
	if q.patient < q.len() {
		for c := range q.all {
			c.Patient = true
		}
		q.patient = q.len()
	}
}
