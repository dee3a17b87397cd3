// Package plugins is the node's side of the boundary to the processes that run functions.
//
// Every such process is a go-plugin plugin. A [Client] has go-plugin start it, check its
// handshake and stop it. The protocol version that go-plugin negotiates selects how calls
// travel: over gRPC to a stock plugin (plugins/grpcplugin), or as frames on an inherited
// socket to our SDKs and runtimes ([Conn], plugins/frame).
//
// Errors tell whether a call certainly did not start ([ErrNotStarted]), and a process that
// dies becomes an [ExitError]. The package trusts nothing that a process sends. Sandboxing
// and timeouts are the executor's job.
package plugins
