package runtimeinfo

import (
	"fmt"
	"go/format"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

// The table names its hosts as text, because the state machine imports it and must not import them.
// These tests generate the code that refers to them.

const module = "github.com/covey-dev/covey/"

func TestGeneratedBuiltInHosts(t *testing.T) {
	t.Parallel()
	var imports, cases []string
	for _, r := range All() {
		if r.BuiltIn() {
			imports = append(imports, importOf(t, r))
			cases = append(cases, fmt.Sprintf("case %q:\nreturn %s", r.Name, path.Base(r.Host)))
		}
	}
	generate(t, "../../cmd/covey/hosted/hosts_gen.go", "hosted", imports, `
// hostOf returns the main function of a built-in runtime, or nil.
func hostOf(name string) func() {
	switch name {
	`+strings.Join(cases, "\n")+`
	}
	return nil
}`)
}

func TestGeneratedInterpreterHosts(t *testing.T) {
	t.Parallel()
	var imports, rows []string
	for _, r := range All() {
		if r.Interpreted() {
			imports = append(imports, importOf(t, r))
			rows = append(rows, fmt.Sprintf("{Name: %q, Host: %s()},", r.Name, path.Base(r.Host)))
		}
	}
	generate(t, "../../executor/runtimes/interpreters_gen.go", "runtimes", imports, `
// interpreters says how to find and start each runtime that has a language.
func interpreters() []Source {
	return []Source{
	`+strings.Join(rows, "\n")+`
	}
}`)
}

// importOf returns the quoted path of the package that holds a runtime's host.
func importOf(t *testing.T, r Traits) string {
	t.Helper()
	folder, _, ok := strings.Cut(r.Host, ".")
	if !ok {
		t.Fatalf("the Host of %s is %q; write it as FOLDER.FUNCTION", r.Name, r.Host)
	}
	return fmt.Sprintf("%q", module+folder)
}

func generate(t *testing.T, file, pkg string, imports []string, body string) {
	t.Helper()
	slices.Sort(imports)
	source, err := format.Source(fmt.Appendf(nil, `// Code generated from the table in internal/runtimeinfo by make generate. DO NOT EDIT.

package %s

import (
%s
)
%s
`, pkg, strings.Join(slices.Compact(imports), "\n"), body))
	if err != nil {
		t.Fatal(err)
	}
	testenv.Generated(t, file, string(source))
}
