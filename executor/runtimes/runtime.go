package runtimes

import (
	"errors"
	"os"
)

// Runtime describes how to start a runtime's processes on this machine.
type Runtime struct {
	// Name is the name used in a function's configuration.
	Name string
	// Program is executed by descriptor. It is nil if Path is set.
	Program *os.File
	// Path is the program's path inside the sandbox.
	Path string
	// Args is the whole argument vector.
	Args []string
	// Files is an optional directory that the program needs to read.
	Files string
	// Pids limits an instance's processes plus threads; 0 means the sandbox's default.
	Pids int
	// Prepares is true if the runtime can precompile code.
	Prepares bool
	// Compiles is true if starts must wait for preparation. Without it, an instance
	// would take just as long to compile and might exceed its memory limit.
	Compiles bool
	// Version is the interpreter's version, for display.
	Version string
}

var (
	// ErrRuntime means that this node lacks the runtime. The cluster routes such calls
	// here only if the node has recently lost an interpreter.
	ErrRuntime = errors.New("runtime is not available on this node")
	// ErrCode means that the archive is invalid. Retrying will not help.
	ErrCode = errors.New("code cannot be unpacked")
	// ErrClosed is returned after Run has stopped.
	ErrClosed = errors.New("runtime pool is closed")
)
