// Package capacity describes how busy a function version is on a node. The executor measures
// these figures and the scheduler acts on them; neither imports the other.
package capacity

// Load is a snapshot of one version on one node. Peers report it with every result.
type Load struct {
	// Instances counts ready instances, and Starting those that are not ready yet.
	Instances, Starting int
	// Free counts idle slots, InFlight running calls, and Queued calls that wait for a slot.
	Free, InFlight, Queued int
	// Concurrency is how many calls an instance currently takes, or zero if unknown.
	Concurrency int
	// Busy is how many CPUs the calls and starts of all versions on the node want.
	Busy int
	// Taken is how many of the node's CPUs other programs keep busy.
	Taken int
	// LongLived counts the WebSockets and event streams among InFlight.
	LongLived int
	// Cost is what the version's calls have taken on the node.
	Cost Cost
	// Full reports that the node would refuse the next call.
	Full bool

	// The remaining fields are not sent to peers.

	// Max and Queue are the node's limits on instances and queued calls. If Max is zero, only
	// memory limits the instances.
	Max, Queue int
	// Entered counts the calls, across versions, that hold part of the function's concurrency
	// limit, and Waiting those that wait for it. Both are zero without a reservation.
	Entered, Waiting int
}
