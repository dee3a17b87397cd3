// Package peer forwards invocations between nodes. Small calls are multiplexed over a
// few long-lived mTLS connections, and each large one has a connection to itself.
//
// It guarantees the following:
//
//   - An error wraps ErrNotStarted if the call did not start. After any other error,
//     the outcome is unknown. Remote errors keep their Go identity.
//   - Every reply, including a refusal, carries the receiver's load.
//   - Config.OnState reports when a link goes down or comes back. While it is down,
//     calls fail immediately and the link keeps reconnecting.
//   - A slow link fails no call before its deadline. Large bodies wait for their turn.
//   - Canceling a context cancels the remote call. Deadlines are sent as durations, so
//     clocks need not agree.
//   - An exclusive call returns only once it has stopped on the other node, even if the link breaks.
//
// It neither retries nor chooses nodes, and it relies on its caller to authenticate
// connections.
package peer
