// Package cluster joins machines into a cluster. It provides bootstrap, membership, the
// replicated control plane state, and authenticated connections between nodes.
//
// It builds on pki (authentication), gossip (failure detection), raftgroup (Raft) and
// state (the state machine). Every privileged decision is based on the replicated
// state; gossip only suggests which node to try first.
//
// # Node lifecycle
//
// A data directory is created once, by Init (a new cluster), Join (a new member) or
// Restore (a new cluster from a backup). From then on Open resumes it. A node that
// cannot find its peers keeps trying and never bootstraps a cluster of its own. Run
// runs the node's background tasks until its context is done. An ephemeral node then departs,
// and after Forget its directory can Join again.
//
// # Reads and writes
//
// View returns the local copy of the state for the cost of a pointer load, and may be
// stale. Consistent is the linearizable read. Propose commits a command from any node:
// it finds the leader, retries with the same command ID until the context is done, and
// returns once the result is visible in the local View.
//
// Every node has the full state. Voters and standbys get it from Raft. The remaining
// nodes, called observers, follow a feed of committed commands from any Raft member.
// Each node persists the applied state, so it can restart and serve reads without a
// quorum.
//
// The package does not place or run functions, and does not serve HTTP.
//
// # Terms
//
// To depart is to leave the cluster as an ephemeral node does: without an admin, and without a tombstone. A node's
// state is stale while its replica is stuck.
package cluster
