package runtimes

import (
	"slices"

	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/plugins/runtime/nodejs"
	"github.com/covey-dev/covey/plugins/runtime/python"
	"github.com/covey-dev/covey/plugins/runtime/stdio"
)

// Sources returns the runtimes whose instances run in a runtime process. The covey binary itself runs
// the ones without an interpreter (`covey host-runtime NAME`).
func Sources() []Source {
	sources := interpreters()
	builtIn := runtimeinfo.Names(func(t runtimeinfo.Traits) bool {
		hosted := t.Code == runtimeinfo.Archive || t.Code == runtimeinfo.Module
		return hosted && !t.Interpreted()
	})
	slices.Sort(builtIn)
	for _, name := range builtIn {
		sources = append(sources, Source{Name: name, Arguments: []string{"covey", "host-runtime", name}})
	}
	return sources
}

// interpreters says how to find and start each runtime that has a language.
func interpreters() []Source {
	return []Source{
		{
			Name: runtimeinfo.Python, Files: python.Files(), Interpreters: python.Interpreters(),
			Command: python.Command, Compile: python.Compile, Probe: python.Probe, Locate: python.Locate(),
		},
		{
			Name: runtimeinfo.NodeJS, Files: nodejs.Files(), Link: nodejs.Link, Interpreters: nodejs.Interpreters(),
			Command: nodejs.Command, Probe: nodejs.Probe, Locate: nodejs.Locate(), HeapFlag: stdio.NodeHeapFlag,
		},
	}
}

// binaries returns the runtimes whose code the executor starts directly.
func binaries() []string {
	return runtimeinfo.Names(func(t runtimeinfo.Traits) bool { return t.Code == runtimeinfo.Binary })
}

// withoutSource returns the names that a node can advertise without starting a runtime process.
func withoutSource() []string { return append(binaries(), BaseSupport) }
