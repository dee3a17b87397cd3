// Package broker implements the interfaces of package events on a dedicated Raft group.
//
// # Components
//
// Every node has a Client, which finds the leader, batches writes and renews the node's
// leases. Members of the group also keep the state on disk; see package events/store.
// Only the leader delivers messages, copies stream records to subscribed queues, and
// applies expiry and retention.
//
// # Leases
//
// The leader tracks leases in memory, which saves a synced write per message. A new
// leader asks every node for the leases that it holds. Until all nodes respond or five
// seconds pass, it delivers only new messages. Once a node has responded, it rejects
// deliveries from earlier terms.
//
// An exclusive lease, which jobs and ordered messages use, also expires on its holder, and
// earlier than on the leader. A new leader waits out those that may be unreported before it
// delivers the older messages that need one. See events/broker/DESIGN.md.
//
// # Turns
//
// The messages of a queue that have the same group and priority form a line. The next message comes from the line
// of the highest priority that has waited longest for its turn. See events/broker/DESIGN.md.
//
// # Placement
//
// A message runs on the node that leases it, so the leader places it: choose picks one of the nodes
// that ask and may run it. See events/DESIGN.md.
//
// # Policies
//
// The broker knows nothing about functions or triggers. An injected function supplies
// an events.Policy for each queue and stream.
//
// # Terms
//
//   - An ordered call is one for events with a key or for a noOverlap run, and has an exclusive lease.
//   - A fencing token is a number that grows with each exclusive lease.
//   - A barrier is a message that its queue delivers alone, after all earlier ones and before all later ones.
package broker
