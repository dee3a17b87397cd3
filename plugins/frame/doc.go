// Package frame implements the protocol between a node and its plugins, and between
// nodes. It multiplexes calls in both directions as length-prefixed frames on a
// reliable byte stream.
//
// The package has three layers:
//   - [Header], [Reader] and [Writer] handle single frames. The Writer batches
//     concurrent frames into one system call and tracks which were fully written.
//   - [Session] runs calls on a connection, with large bodies, flow-controlled streams
//     and cancellation.
//   - [Invoke], [Result], [Failure] and the other messages use a compact custom
//     encoding, so that functions need not link a serialisation library.
//
// If a call is known not to have started, its error wraps [ErrNotStarted]. The package
// does not retry, authenticate or log, and imports only the standard library.
package frame
