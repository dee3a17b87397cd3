// Package events is the event plane as the rest of Covey sees it: the names and
// limits of queues, streams and spaces, and the narrow interfaces to whatever keeps
// them. Package events/broker is the implementation that every cluster has.
//
// # The model
//
// A queue holds messages until somebody has worked them off. A message is handed out
// under a claim, which ends with a settlement: done, to be tried again, or given up,
// which makes it a dead letter of the same queue. A node that dies loses its claims, and
// the messages are handed out again: delivery is at least once.
//
// A stream keeps records in order, whoever reads them. A subscription copies the records
// of a stream to a queue, so that each subscriber works at its own pace, with its own
// retries and its own dead letters. Topics, buses, buckets and tables are streams of
// what happened to them.
//
// A space holds items by key. One transaction can write items, append messages and
// settle claims: what happened and what is told of it cannot come apart.
//
// # Promises
//
// Whatever was answered without an error is on the disks of a majority. An error that
// wraps ErrOutcomeUnknown means that nobody can tell; repeating an append with the same
// Dedup adds nothing twice.
//
// The package knows neither HTTP nor how functions are run.
package events
