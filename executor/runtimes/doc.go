// Package runtimes prewarms runtime processes and prepares function code for them.
//
// Except for "go", every instance runs in a runtime process: an interpreter or the
// covey binary, which loads a function on request. Starting an interpreter takes tens
// of milliseconds and does not depend on the function, so a [Pool] keeps a few
// sandboxed processes ready. A prewarmed process has never seen user code and is used
// for exactly one function.
//
// The pool also unpacks code archives into the store of package image. Functions share
// their dependencies, and the bytecode of those, through hard links (executor/DESIGN.md). If a
// runtime can precompile code to bytecode or machine code, [Pool.Prepare] does so in a
// separate process, and the result is mounted alongside the code.
//
// [Detect] finds the runtimes that a machine supports by probing interpreters inside
// the sandbox. A function with a [Base] gets the interpreter and libraries of an image instead, and
// prewarmed processes of that image.
//
// A shared layer has the packages that nodes provide to all functions, such as AWS's SDKs.
package runtimes
