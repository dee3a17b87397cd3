// Package raftgroup runs a Raft group around a caller-supplied state machine. It
// provides voter management, bounded proposals, linearizable reads, snapshots, a feed for observers,
// and offline recovery from permanent quorum loss. It stores its files through package
// raftlog, and reaches other nodes through package peernet.
//
// Both the control plane and the event system use it, so the state machine, the server
// list and the TLS configuration are all injected.
//
// # Guarantees
//
// If Propose returns nil, the entry is on disk on a majority and has been applied
// locally. After errdefs.ErrOutcomeUnknown it may or may not be applied, so entries must carry
// an ID or be idempotent. After any other error it will never be applied. ReadIndex
// makes a local read linearizable. Work registered with LeaderWork is canceled when
// leadership is lost.
//
// # Non-goals
//
// The package does not forward proposals to the leader or decide cluster membership, and it
// takes gossip only as a hint. It calls Config.Exit only when the disk stays full or returns
// damaged data, or when it hangs on a leader whose voters could take over. Heartbeats do not
// touch the disk, so that leader would otherwise stay. Damage is handled at the next start;
// see Repair.
//
// docs/internals/raft.md lists where it works around the Raft library.
//
// # Terms
//
// A replica is stuck if it lacks committed entries and applies none. A sighting is a node's fresh knowledge of who
// leads a group, which it shares on request.
package raftgroup
