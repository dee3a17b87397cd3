package node

// EventsLeader returns the last known leader of the events group.
func (n *Node) EventsLeader() string { return n.events.Leader() }
