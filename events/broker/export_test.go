package broker

// OpenWithClock is OpenSingleNode with a custom clock.
var OpenWithClock = openSingleNode

// MayHaveCalls reports whether the node would make a new leader wait for calls that are stopping.
func (b *Broker) MayHaveCalls() bool { return !b.held.stopping.IsZero() }
