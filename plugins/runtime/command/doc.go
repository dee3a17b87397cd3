// Package command implements the runtimes that run any program. With exec, each call starts
// a process that reads the event from stdin and writes the response to stdout. Stdin is always a
// seekable file. An asynchronous call's output is streamed once it exceeds the node's limit.
//
// [stdio.Words] splits the function's command. The program is in the code
// or on the node. The default is the only executable file in the code. The working
// directory is the read-only code directory.
//
// A function without files has a line of shell as its command; see shell.go.
//
// Each call has an empty TMPDIR, and an output folder. If the program leaves files there, they are
// its response, in the format [frame.TypeFiles]. See [workspace].
//
// [stdio.Options] holds the function's settings for this runtime.
//
// [stdio.Environment] lists the variables that describe a call. A non-zero exit status
// fails the call, with an error built from stderr (see [stdio.Stderr.Failure]). When a
// call is cancelled, its process gets SIGTERM, then SIGKILL a second later. Background
// processes are killed when the call finishes.
//
// # Web servers
//
// With http, the program is a server that runs for the lifetime of the instance. The runtime
// starts it, opens connections to it for the node, and exits when it does. Requests do not
// pass through the runtime. See [ServerMain].
//
// # Host calls
//
// COVEY_API holds the URL of a server in the instance that makes host calls for the
// program. See [api].
//
// # gRPC plugins
//
// The plugin runtime locates its program the same way. See [PluginMain].
package command
