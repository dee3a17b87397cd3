// Package scheduler chooses the node that runs each invocation. The caller feeds it
// membership, link status, warm functions and call outcomes. It decides in under a
// microsecond, without I/O, the Raft leader or waiting for gossip.
//
// If a version uses affinity, a call with a key goes to that key's node on the hash
// ring, or to the next node if that one refuses. Other calls are placed in this order:
//
//   - Use a free warm slot on this node.
//   - Pick the cheapest of a few warm nodes, provided that its load is within (1+ε) of
//     its slots. A little noise prevents herding. If no warm node qualifies, also
//     consider the first k eligible nodes on a consistent hash ring, where k grows with
//     arrival rate × duration.
//
// The receiver accepts the call if ShouldTake allows it. Otherwise it reports its load,
// and the sender tries the next warm node. When none is left, the sender weighs
// queueing on one of them, which must then accept, against a cold start elsewhere. If
// queueing is faster, it may still ask for an instance that later calls can use. A call
// that nodes cannot accept at all is forwarded at most twice.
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
