// Package broker keeps the event plane's queues, streams and items in a Raft group of
// their own. It is the implementation of the interfaces in package events that every
// cluster has.
//
// # The parts
//
// Every node has a Client. It finds the leader, gathers what callers want to write, and
// renews the claims of what the node has at work. Members of the group also hold the
// state (package events/store) on disk. The leader alone hands messages out, copies
// records from streams to the queues that subscribe to them, and tidies up.
//
// # Claims
//
// Who has which message is in the leader's memory only, which saves a synced write per
// message. A new leader asks every node what it has at work. Until all have answered, or
// five seconds are over, it hands out new messages only. A node that has answered takes
// nothing from older leaderships any more.
//
// # What it does not do
//
// It does not know what a function or a trigger is: how a queue is handed out comes from
// an injected function that returns an events.Policy.
package broker
