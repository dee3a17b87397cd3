// Package interpreter describes runtimes whose host is a program in an interpreted language.
// Each such runtime returns a [Host], with which a node finds the interpreter and starts the program.
package interpreter

import "io/fs"

// Host says how to find an interpreter, and how to run a runtime's files in it. A node runs
// every command but Locate in its sandbox. In each, interpreter is an absolute path.
type Host struct {
	// Files holds the code that the interpreter runs. It speaks the protocol of plugins/frame/DESIGN.md.
	Files fs.FS
	// Interpreters lists absolute paths. The first that passes Probe is used.
	Interpreters []string
	// Probe returns an argv that prints the version, and exits with 0 if the interpreter is supported.
	Probe func(interpreter string) []string
	// Command returns the argv that runs the Files unpacked in dir.
	Command func(interpreter, dir string) []string

	// The remaining fields are optional.

	// Link is a second path at which functions see Files.
	Link string
	// Locate is an argv that prints the path of the interpreter on PATH. Only a node on a
	// developer's machine runs it.
	Locate []string
	// HeapFlag returns the interpreter's flag that fits its heap into a memory limit in bytes.
	HeapFlag func(memory int64) string
	// Compile returns an argv that precompiles the files in dir in place.
	Compile func(interpreter, dir string) []string
}
