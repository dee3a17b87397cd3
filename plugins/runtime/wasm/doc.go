// Package wasm implements the wasm runtime. A function is a WASI preview 1 module that
// reads the event from stdin and writes the response to stdout. The module is compiled
// to machine code once, when its version is prepared, and wazero runs it in this
// process. Each call gets a fresh module instance, which takes microseconds to create.
// Only files in /tmp persist between calls.
//
// The command is the module's path followed by arguments (see [stdio.Words]). The
// default is the only .wasm file in the code. A module gets the variables of
// [stdio.Environment], its code mounted read-only at /, a private /tmp and no sockets.
//
// [stdio.Options] holds the function's settings for this runtime.
//
// A non-zero exit status fails the call, with an error built from stderr (see
// [stdio.Stderr.Failure]). A trap is an unhandled error with the module's stack trace.
// Concurrent calls share the instance's memory limit, and memory.grow fails when it is
// reached. wazero stops a cancelled or timed-out call at its next loop. If it reaches
// none, the node kills the process.
//
// # Host functions
//
// In addition to WASI, a module can import these functions from "covey". All arguments
// are i32. Strings are UTF-8, passed as an address and a length.
//
//	fail(type, type_len, message, message_len)
//	    Fails the call with a typed error, regardless of the exit status. The module
//	    should exit afterwards.
//	retry_after(milliseconds)
//	    Asks for the next attempt of an event after that delay, if the module also calls
//	    fail. A negative number makes the failure final.
//	log(level, message, message_len)
//	    Logs one entry, which may span lines. Levels: 0 trace, 1 debug, 2 info, 3 warn,
//	    4 error.
//	invoke(name, name_len, payload, payload_len) -> i64
//	    Invokes NAME or NAME:QUALIFIER in the same app. The low 32 bits of the result are
//	    the reply's length and the high 32 bits its kind: 0 for output, 1 for an error
//	    (JSON with errorType, errorMessage, stackTrace and unhandled), and 2 for an error
//	    where the function did not start.
//	ask(request, request_len, payload, payload_len) -> i64
//	    Performs any operation in plugins/frame/operation.go, such as sending an event or
//	    reading an item. The request is JSON with op, target and optionally contentType,
//	    attributes (an object of strings) and timeoutMs. The result is as for invoke, but
//	    output starts with a line of JSON holding contentType and attributes. An error's
//	    platform field is true if the platform failed rather than a function.
//	http(request, request_len, body, body_len) -> i64
//	    Sends an HTTP or HTTPS request that the function's network list allows, without
//	    following redirects. The request is JSON with url and optionally method, headers
//	    (an object of string arrays) and timeoutMs. The result is as for invoke. Output is
//	    a line of JSON holding status and headers, then a body of up to 32 MiB.
//	result(to)
//	    Copies the reply of the last invoke, ask or http to the given address.
//	set_content_type(text, len)
//	set_status(status)
//	set_attribute(name, name_len, value, value_len)
//	    Set response metadata. When streaming, call them before the first write.
//	cancelled() -> i32
//	    Returns 1 once the caller has disconnected or the call is cancelled. After a
//	    cancellation, a module that imports it gets 100 ms to exit on its own.
//
// The Go SDK (plugins/sdk/go) uses these functions when built with GOOS=wasip1.
package wasm
