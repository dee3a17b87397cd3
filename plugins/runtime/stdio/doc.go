// Package stdio holds the conventions for programs that read an event from stdin and
// write the response to stdout: the handler syntax ([Words]), the variables that
// describe a call ([Environment]) and the handling of stderr ([Stderr]).
//
// The exec runtime runs such a program as a child process, and the wasm runtime runs it
// in-process.
package stdio
