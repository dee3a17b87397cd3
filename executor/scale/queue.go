package scale

import (
	"cmp"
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
	// Pinned, if set and in service, gets the call even if it is full.
	Pinned *Instance
	// Patient keeps the call queued if there is no memory for an instance. Otherwise it should try another node.
	Patient bool

	since      time.Time
	prev, next *Call
	queued     bool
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

// waitQueue holds clients' calls and then those of backlogs, each in the order of their arrival. It is a linked
// list because any call can be cancelled.
type waitQueue struct {
	head, tail   *Call
	fresh        *Call // the first of a client that has not been passed over, or nil
	firstBacklog *Call
	// n counts all calls, and the others those of backlogs, the events and the patient ones.
	n, backlog, events, patient int
	bytes                       int64 // sum of the payloads
}

func (q *waitQueue) clients() int { return q.n - q.backlog }

// ahead returns how many calls come before a further one.
func (q *waitQueue) ahead(class Class) int {
	if class == Client {
		return q.clients()
	}
	return q.n
}

// next returns the call to serve next. The queue must not be empty.
func (q *waitQueue) next() *Call { return cmp.Or(q.fresh, q.head) }

// nextClient returns the client's call that follows c, or nil.
func (c *Call) nextClient() *Call {
	if c.next == nil || c.next.Class != Client {
		return nil
	}
	return c.next
}

// passOver lets newer calls go before those that are late already, or restores their order.
func (q *waitQueue) passOver(now time.Time, newestFirst bool) {
	if q.clients() == 0 {
		return
	}
	if !newestFirst || now.Sub(q.head.since) < late {
		q.fresh = q.head
		return
	}
	for q.fresh != nil && now.Sub(q.fresh.since) >= late-Target {
		q.fresh = q.fresh.nextClient()
	}
}

// push adds c behind the calls of its kind.
func (q *waitQueue) push(c *Call) {
	c.queued = true
	c.prev = q.tail
	c.next = nil
	if c.Class == Client {
		q.fresh = cmp.Or(q.fresh, c)
		c.next = q.firstBacklog
	} else {
		q.firstBacklog = cmp.Or(q.firstBacklog, c)
	}
	if c.next == nil {
		q.tail = c
	} else {
		c.prev = c.next.prev
		c.next.prev = c
	}
	if c.prev == nil {
		q.head = c
	} else {
		c.prev.next = c
	}
	q.count(c, 1)
}

// remove unlinks c, and reports whether it was queued.
func (q *waitQueue) remove(c *Call) bool {
	if !c.queued {
		return false
	}
	if q.fresh == c {
		q.fresh = c.nextClient()
	}
	if q.firstBacklog == c {
		q.firstBacklog = c.next
	}
	if c.prev == nil {
		q.head = c.next
	} else {
		c.prev.next = c.next
	}
	if c.next == nil {
		q.tail = c.prev
	} else {
		c.next.prev = c.prev
	}
	c.prev = nil
	c.next = nil
	c.queued = false
	q.count(c, -1)
	return true
}

func (q *waitQueue) count(c *Call, n int) {
	q.n += n
	q.bytes += int64(n) * c.Payload
	if c.Class != Client {
		q.backlog += n
	}
	if c.Class == Event {
		q.events += n
	}
	if c.Patient {
		q.patient += n
	}
}

// makePatient makes every call wait for memory.
func (q *waitQueue) makePatient() {
	for c := q.head; q.patient < q.n; c = c.next {
		if !c.Patient {
			c.Patient = true
			q.patient++
		}
	}
}
