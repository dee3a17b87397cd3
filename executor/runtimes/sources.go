package runtimes

import (
	"github.com/covey-dev/covey/plugins/runtime/nodejs"
	"github.com/covey-dev/covey/plugins/runtime/python"
)

// Sources returns the supported runtimes other than "go". The covey binary itself runs
// the ones without an interpreter (`covey runtime NAME`).
func Sources() []Source {
	return []Source{
		{
			Name: "python", Prepares: true, Files: python.Files(), Interpreters: python.Interpreters(),
			Command: python.Command, Compile: python.Compile, Probe: python.Probe,
		},
		{
			Name: "nodejs", Prepares: true, Files: nodejs.Files(), Link: nodejs.Link, Interpreters: nodejs.Interpreters(),
			Command: nodejs.Command, Probe: nodejs.Probe,
		},
		// Each running call has its own process and threads.
		{Name: "exec", Pids: 1024, Arguments: []string{"covey", "runtime", "exec"}},
		// The limit covers the runtime, the package's program and its children.
		{Name: "lambda", Prepares: true, Pids: 1024, Arguments: []string{"covey", "runtime", "lambda"}},
		{Name: "plugin", Arguments: []string{"covey", "runtime", "plugin"}},
		{Name: "wasm", Prepares: true, Compiles: true, Arguments: []string{"covey", "runtime", "wasm"}},
	}
}
