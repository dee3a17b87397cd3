// Package capacity describes how busy a function version is on a node. The executor measures
// these figures and the scheduler acts on them; neither imports the other.
package capacity

import "time"

// Load is a snapshot of one version on one node. Peers report it with every result.
type Load struct {
	// Instances counts ready instances, and Starting those that are not ready yet.
	Instances, Starting int
	// Free counts idle slots, InFlight running calls, and Queued calls that wait for a slot.
	Free, InFlight, Queued int
	// Concurrency is how many calls an instance currently takes, or zero if unknown.
	Concurrency int
	// Busy is how many CPUs the calls and starts of all versions on the node need. A
	// call counts for the fraction of its time that its version usually spends
	// computing.
	Busy int
	// Full reports that the node would refuse the next call.
	Full bool
	// Idle is the number of idle hints: slots that the node offers only to this
	// report's recipient.
	Idle int

	// The remaining fields are not sent to peers.

	// Max and Queue are the node's limits on instances and queued calls. If Max is zero, only
	// memory limits the instances.
	Max, Queue int
	// Entered counts the calls, across versions, that hold part of the function's concurrency
	// limit, and Waiting those that wait for it. Both are zero without a reservation.
	Entered, Waiting int
}

// ScaleInput is what a node knows when it decides whether to start another instance.
type ScaleInput struct {
	Load
	// Service and Cold are the mean durations of a call and of a cold start, or zero if unknown.
	Service, Cold time.Duration
	// Lost is the total time that calls have spent queued since the newest instance started.
	Lost time.Duration
	// Overloaded reports that running calls already need every CPU, so another instance
	// would not help.
	Overloaded bool
}
