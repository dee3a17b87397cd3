// Package scheduler chooses the node that runs each invocation. The caller feeds it
// membership, link status, warm functions and call outcomes. It decides in under a
// microsecond, without I/O, the Raft leader or waiting for gossip.
//
// If a version uses affinity, a call with a key goes to that key's node on the hash
// ring, or to the next node if that one refuses. Any other call goes to the node that
// should answer first. That follows from the calls in flight there, their cost and the round
// trip; see backlog.go.
//
//   - This node keeps the call if that delays it by no more than capacity.Delay.
//   - Otherwise the best of a few warm nodes gets it. If that node is busier than it seemed,
//     it declines (ShouldTake) and reports its load, and the sender chooses again.
//   - If the call must wait even on the best node, the next node on the hash ring is asked
//     for an instance. The call goes there only if a start is quicker than the wait.
//
// A call that nodes cannot accept at all is forwarded at most twice.
//
// A node on which a version keeps failing is ejected for that version, and gets only
// probes until one succeeds. See outlier.go.
//
// Load estimates are local: the load in a node's last response, which decays, plus the
// calls in flight to it, which do not. Only the replicated assignment determines what a
// node may run. Gossip just reports where a function is warm.
//
// Scheduler is safe for concurrent use. It starts no goroutines and takes the time as
// an argument, so that a simulator can drive it.
package scheduler
