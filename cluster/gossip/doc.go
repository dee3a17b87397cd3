// Package gossip spreads hints between nodes: which nodes are alive, their addresses,
// and where each function is warm. It is the only package that imports memberlist.
//
// Gossip is never trusted for privileged decisions. Nodes sign their boot numbers and
// addresses, but any member can lie about the rest, so gossip only determines which node to try first. Every
// connection is authenticated separately, and membership and roles come from the
// replicated state.
//
// Nodes are named "<node id>.<boot>" because memberlist rejects a live name at a new
// address. The highest boot number wins, so a node that restarts elsewhere is
// recognized immediately. The cluster ID serves as the memberlist label, which discards
// packets from other clusters unread.
//
// memberlist does not reconnect after losing all its peers, so Run periodically
// contacts known members that appear to be down.
package gossip
