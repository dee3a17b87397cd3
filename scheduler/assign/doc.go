// Package assign is the leader's part of placement. It divides a version's cluster-wide
// max, queue and min into per-node shares.
//
// Plan is a pure function of a view, node liveness and the time. Loop runs it on the
// leader and proposes the changes in batches. The state machine revalidates each one,
// because the state may have changed. Plan is idempotent, so the leader writes only
// when necessary.
//
// # Rules
//
//   - A version with a max gets shares on live, eligible members that are not draining.
//     The shares add up to its max and its queue size, in the same proportions.
//   - A version without a max may run on every eligible node. It has an assignment only
//     for provisioned instances.
//   - The provisioned count is the largest of min and any windows that are open
//     according to the leader's clock.
//   - A version without an alias has no provisioned instances, so old versions do not
//     stay warm forever.
//   - A concurrency limit is split evenly among the live members that may run the
//     function. Capacity taken from a node is reassigned once the node confirms its
//     release, or once its calls must have finished; see ReserveLease.
//   - Ephemeral members get shares and provisioned instances only while no live permanent
//     member may run the version.
//   - A member that the leader has not heard from for 15s, or that is stopping, loses
//     its shares, unless no other member could take them.
//
// # Limitations
//
// Shares of max and queue are not leases. A partitioned node keeps using its last known
// share and a draining node finishes its calls, so a version can temporarily exceed its
// max. Shares are not weighted by node size or load.
//
// # Terms
//
// A reservation is to a function's concurrency limit what an assignment is to a version's instances. A share is one
// node's part of either.
package assign
