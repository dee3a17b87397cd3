// Package dispatch works off what waits in the event plane: on every node it takes
// messages for as long as it has places, runs the functions that they are for, and
// settles them.
//
// # What becomes of a message
//
// It is done once its function answered. A failure of the function is tried again after
// a growing, random pause, until the attempts or the message's age are used up; then the
// message becomes a dead letter with a reason. A call that certainly did not start
// counts as no attempt. What a success or an end sends elsewhere (the record for a
// destination, the result, a callback) is written in the transaction that settles the
// message, so none of them is lost and none is sent for a claim that was void.
//
// The package knows queues and rules, not triggers: [Config.Rules] says how each queue is
// worked off.
package dispatch
