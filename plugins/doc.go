// Package plugins is the node's interface to the processes that run functions.
//
// Every such process is a go-plugin plugin. A [Client] uses go-plugin to start it,
// check its handshake and stop it. The negotiated protocol version selects the
// transport: gRPC for a stock plugin (plugins/grpcplugin), or frames on an inherited
// socket for our SDKs and runtimes ([Conn], plugins/frame).
//
// An error wraps [ErrNotStarted] if the call is known not to have started, and is an
// [ExitError] if the process died. All input from a process is untrusted. The executor
// is responsible for sandboxing and timeouts.
package plugins
