// Package durable runs durable executions: calls of a function that record their steps, wait for up to
// a year, and go on after the loss of a node. Functions use AWS's SDKs for durable execution.
//
// # Model
//
// An execution is a head and an append-only history, both items of the events group. Folding the
// history gives its operations. The rules (change.go, checkpoint.go, lifecycle.go and repair.go) are a pure
// function from that state, a time and a request to a change. The [Engine] on any node commits a
// change as one transaction, conditional on the head's revision, together with the head's timer and
// the messages that lead to invocations and chained calls.
//
// # Guarantees
//
// An acknowledged checkpoint is on a majority of the voters, and every later invocation gets it. Only
// the newest invocation can checkpoint. A step whose end was not recorded may run again. See
// events/durable/DESIGN.md.
//
// Callers authorize requests; the package only checks the permissions of chained calls.
//
// # Terms
//
//   - An operation is a step, wait, callback, chained call or context of an execution.
//   - A checkpoint is a batch of updates to operations.
//   - A replay is an invocation that gets the recorded operations instead of running them again.
//   - A hold is the signal after which an invocation begins no new step.
//   - A repair resumes an execution on another version or after its failure.
//   - A trial is the first invocation after a repair, and only replays.
package durable
