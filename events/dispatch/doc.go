// Package dispatch processes queued events. On every node it leases the messages that it
// has places for, invokes their functions and settles them. See events/DESIGN.md.
//
// # Message lifecycle
//
// A message is done when its function succeeds. Failures are retried with jittered
// exponential backoff until the message exceeds its attempts or maximum age, and is
// dead-lettered with a reason. A call that definitely did not start does not count as
// an attempt. Neither does one that failed because its node ran too many at once, nor do the first
// three that are killed for a node's memory. The loss of a node counts only towards [MaxLosses].
//
// A call that a node's planned stop interrupts is delivered again at once, as the same attempt.
// With a single attempt it fails instead, because it may have begun.
//
// A call holds its place only while it runs. Meanwhile the node fetches the next stored payloads, and
// stores the last results; see overlap.go.
//
// Results and destination records commit in the transaction that settles the
// message. They are therefore never lost, and never written for an invalid lease.
//
// The package does not know about triggers. [Config.Rules] supplies a rule for each
// queue.
package dispatch
