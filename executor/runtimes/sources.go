package runtimes

import (
	"slices"

	"github.com/covey-dev/covey/internal/runtimeinfo"
)

// Sources returns the runtimes whose instances run in a runtime process. The covey binary itself runs
// the ones without an interpreter (`covey host-runtime NAME`).
func Sources() []Source {
	sources := interpreters()
	builtIn := runtimeinfo.Names(runtimeinfo.Traits.BuiltIn)
	slices.Sort(builtIn)
	for _, name := range builtIn {
		sources = append(sources, Source{Name: name, Arguments: []string{"covey", "host-runtime", name}})
	}
	return sources
}

// binaries returns the runtimes whose code the executor starts directly.
func binaries() []string {
	return runtimeinfo.Names(func(t runtimeinfo.Traits) bool { return t.Code == runtimeinfo.Binary })
}

// withoutSource returns the names that a node can advertise without starting a runtime process.
func withoutSource() []string { return append(binaries(), BaseSupport) }
