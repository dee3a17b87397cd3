// Package invoke takes a call from its entry node to an instance. It resolves the
// function's name to a version, asks the scheduler for a node, runs the call locally or
// over the peer link, and retries when that is safe.
//
// It reads the cluster's state from one immutable view and waits for neither Raft nor
// gossip, so calls keep working without a quorum. Retries depend on whether a call may
// have started; see attempt.go.
//
// A session is the requests of one client of a web app, which affinity keeps on one instance. A prestart is an
// instance that a node starts for later calls, at an entry node's request.
package invoke
