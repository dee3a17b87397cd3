// Package plugintest is the conformance suite for runtimes. It checks the behaviour
// that a function can rely on in any language and on any host. The program under test
// implements the operations in plugintest/program; test/fixtures/conformance is the
// Go version. A [Target] starts and invokes it.
//
// The only way to omit a case is to list the capability that it needs in Target.Lacks.
package plugintest
