package plugins

// Event describes the delivery that a [Call] makes. It must not change while the call runs.
type Event struct {
	// Queue is the queue that holds the event.
	Queue string
	// Earlier is the number of attempts in previous deliveries. Call.Attempt continues from it.
	Earlier uint32
	// Leased means that the broker has chosen this node for the event, so only affinity forwards it.
	Leased bool
	// Extra means that the lease has had a call already, so the broker has not counted this one against the function's rate.
	Extra bool
	// Exclusive means that this node holds an exclusive lease on the event, which a job requires.
	Exclusive bool
	// Lapsed, if set, reports whether the lease may have ended. The call must not begin then.
	Lapsed func() bool
	// Draw replaces a missing Call.Key in choosing the version of a weighted alias, so that the broker can foresee it.
	Draw string
	// Place is the place that this node has reserved for the call. It is nil if the call may be forwarded.
	Place Place
}

// Place is room for one event on a node. The node does not refuse a call that brings one for being busy.
type Place interface {
	// Release gives the place up, unless its call has taken it. It may be called more than once.
	Release()
}

// Synchronous reports whether the call has a caller, who may disconnect. Any other call delivers
// an event, and its context ends only if it must stop.
func (c *Call) Synchronous() bool { return c.Event == nil }

// Delivery returns the call's Event, or the zero value if the call is synchronous.
func (c *Call) Delivery() Event {
	if c.Event == nil {
		return Event{}
	}
	return *c.Event
}
