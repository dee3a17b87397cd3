package scheduler

import "errors"

var (
	// ErrNoNode means that no node can run the version right now: none is eligible, or
	// all are down or were already tried. Retrying later may help.
	ErrNoNode = errors.New("no node may run this version now")

	// ErrOverloaded means that a node refused a call because it has no free slot or
	// CPU. It would accept the call with Decision.Force. See Query.Overloaded.
	ErrOverloaded = errors.New("node has no free slot or CPU")

	// ErrHops means that the call reached the forwarding limit and this node may not
	// run it. The sender had a stale view and may try elsewhere.
	ErrHops = errors.New("forwarded too many times")
)
