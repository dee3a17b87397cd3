// Package command implements the exec runtime, which runs any program as a function. In
// stdio mode, each call starts a process that reads the event from stdin and writes the
// response to stdout. In http mode, the program is a web server that runs for the
// lifetime of the instance.
//
// The function's handler is a command line (see [stdio.Words]). The program is either a
// path within the code or an absolute path on the node. The default is the only
// executable file in the code. The working directory is the read-only code directory.
//
// These variables in the function's environment configure the runtime:
//
//	COVEY_EXEC_MODE          stdio (default) or http
//	COVEY_EXEC_INIT          stdio: 1 runs the program once before the first call, with this
//	                         variable set and no input; a non-zero exit fails initialisation
//	COVEY_EXEC_STREAM        stdio: 1 streams the output, with no size limit
//	COVEY_EXEC_CONTENT_TYPE  stdio: content type of the output
//	COVEY_EXEC_HEALTH        http: path that must return a status below 400 before the first call
//	COVEY_EXEC_START_MS      http: startup timeout (default 10000)
//	PORT                     http: the server's port; the runtime sets it to a free one if unset
//
// [stdio.Environment] lists the variables that describe a call. A non-zero exit status
// fails the call, with an error built from stderr (see [stdio.Stderr.Failure]). When a
// call is cancelled, its process gets SIGTERM, then SIGKILL a second later. Background
// processes are killed when the call finishes.
//
// # HTTP servers
//
// If a call has HTTP attributes (http-method, http-path, http-query, http-host and
// http-header-…, set by the node's OpenFaaS route), the server receives the original
// request. Other calls become POST /. Headers such as X-Covey-Request-Id and
// X-Covey-Deadline-Ms carry the call's metadata.
//
// The caller receives the response status and headers. A response is buffered if it has
// a Content-Length and streamed otherwise. The X-Covey-Error-Type header marks a
// response as a function error, with the body as the message; as a trailer, it fails a
// stream. If the server exits, the instance exits with the same status.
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
