package plugins

// InFlight returns the number of calls in flight on the main connection.
func (c *Conn) InFlight() int { return c.session.InFlight() }
